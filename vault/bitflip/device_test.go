//go:build cgo && unix

package bitflip_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
)

// device is SoftHSM behind testdata/flips.c, which obeys the files in the folder control.
type device struct {
	*pkcs11.Token
	control string
}

func newDevice(t *testing.T) device {
	t.Helper()
	softHSM := testgate.NeedFile(t, "softhsm2", "/usr/lib/softhsm/libsofthsm2.so")
	testgate.NeedProgram(t, "cc")
	dir := t.TempDir()
	module, conf := filepath.Join(dir, "flips.so"), filepath.Join(dir, "softhsm2.conf")
	out, err := exec.CommandContext(t.Context(), "cc", "-shared", "-fPIC", "-Wall", "-Werror", fmt.Sprintf("-DREAL=%q", softHSM),
		fmt.Sprintf("-DCONTROL=%q", dir), "-o", module, filepath.Join("testdata", "flips.c"), "-ldl").CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	noError(t, os.WriteFile(conf, fmt.Appendf(nil, "directories.tokendir = %s\nlog.level = ERROR\n", t.TempDir()), 0o600))
	opt := pkcs11.Options{Module: module, Label: "suspect", Environment: map[string]string{"SOFTHSM2_CONF": conf}}
	pin := []byte("0000-test-pin")
	noError(t, pkcs11.Initialize(opt, []byte("0000-test-so-pin"), pin))
	token, err := pkcs11.Create(opt, pin)
	noError(t, err)
	t.Cleanup(func() { noError(t, token.Close()) })
	return device{token, dir}
}

// order writes a file of the module, and returns its path.
func (d device) order(t *testing.T, file string, r *rand.Rand, label string) string {
	t.Helper()
	path := filepath.Join(d.control, file)
	noError(t, os.WriteFile(path, fmt.Appendf(nil, "%d %s", r.Uint32(), label), 0o600))
	return path
}

// inNextResult changes the next result of the call "wrap" or "sign".
func (d device) inNextResult(call string) fault {
	return fault{inject: func(t *testing.T, r *rand.Rand) func() {
		path := d.order(t, call, r, "")
		return func() {
			if os.Remove(path) == nil {
				t.Errorf("the device was not asked to %s", call)
			}
		}
	}}
}

func (d device) inMaster(label string) fault {
	return fault{
		cold:    true,
		prepare: func(t *testing.T, r *rand.Rand) { d.order(t, "twin", r, label) },
		inject: func(t *testing.T, r *rand.Rand) func() {
			path := d.order(t, "swap", r, "")
			return func() { noError(t, os.Remove(path)) }
		},
	}
}

// SoftHSM cannot wrap Ed25519 keys, so they have no trials here.
func TestAWrongBitInADevice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := newDevice(t)
	c := start(t, d.Token)
	t.Run("stored key", func(t *testing.T) { c.wantDamaged(t, hsm.ECDSAP256) }) // first, because it expects no other fault

	plain := vault.NewKey{Algorithm: hsm.AES256GCM}
	for name, op := range map[string]operation{
		"aes": c.creates(plain), "exportable": c.creates(exportable), "hmac": c.creates(vault.NewKey{Algorithm: hsm.HMACSHA256}),
		"ecdsa":    c.creates(vault.NewKey{Algorithm: hsm.ECDSAP256}),
		"rotation": c.rotates(c.create(t, plain).Name), "wallet": c.createsWallet(ethereum), "object": c.createsObject(),
	} {
		c.run(t, "wrap/"+name, d.inNextResult("wrap"), op)
	}
	c.run(t, "binding/create", d.inNextResult("sign"), c.creates(plain))
	opening := d.inNextResult("sign")
	opening.cold, opening.harmless = true, true
	c.run(t, "binding/use", opening, c.encrypts(c.create(t, plain)))

	for name, op := range map[string]operation{
		"rsa":             c.signs(c.create(t, vault.NewKey{Algorithm: hsm.RSA2048}).Name, message),
		"wallet-ethereum": c.pays(t, ethereum), "issuer-ecdsa": c.issues(t, hsm.ECDSAP256),
	} {
		c.run(t, "signature/"+name, d.inNextResult("sign"), op)
	}

	for label, k := range map[string]vault.NewKey{"conclave-wrap": plain, "conclave-bind": plain, "conclave-wrap-export": exportable} {
		part := "master/" + strings.TrimPrefix(label, "conclave-")
		c.run(t, part+"/use", d.inMaster(label), c.encrypts(c.create(t, k)))
		c.run(t, part+"/create", d.inMaster(label), c.creates(k))
	}
	t.Run("former master", func(t *testing.T) { c.wantFormerMasterBlamed(t, d, c.create(t, plain).Name) })
}

// wantFormerMasterBlamed damages the copy of the master from which a rotation rewraps keys.
func (c *campaign) wantFormerMasterBlamed(t *testing.T, d device, name fsm.KeyName) {
	t.Helper()
	r, k, former := seed.Rand(t), c.healthy.Replica.State().KeyRecord(name), &c.token.master
	next, err := hsm.DeriveMaster(make([]byte, 32), c.ID, former.Generation+1)
	noError(t, err)
	noError(t, d.ImportMaster(t.Context(), next, nil))
	f := d.inMaster("conclave-rewrap")
	f.prepare(t, r)
	rewrapping, err := d.BeginRewrap(t.Context(), former, next)
	noError(t, err)
	defer rewrapping.End()
	stored := guard.Wrapped(c.ID, *k, k.PrimaryVersion())
	repair := f.inject(t, r)
	if _, err := rewrapping.Rewrap(t.Context(), stored); !errors.Is(err, hsm.ErrIntegrity) {
		t.Errorf("with a damaged master: %v", err)
	}
	repair()
	_, err = rewrapping.Rewrap(t.Context(), stored)
	noError(t, err)
	stored.MAC = make([]byte, len(stored.MAC))
	if _, err := rewrapping.Rewrap(t.Context(), stored); !errors.Is(err, hsm.ErrWrappedKey) {
		t.Errorf("with a damaged key: %v", err)
	}
}
