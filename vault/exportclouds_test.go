package vault_test

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (w cluster) recipientIn(form hsm.Form, public *rsa.PublicKey) hsm.Recipient {
	w.t.Helper()
	spki, err := x509.MarshalPKIXPublicKey(public)
	w.must(err)
	to, err := hsm.ParseRecipient(spki, form)
	w.must(err)
	return to
}

// lacksForm is a device that exports, but not in the form that it is asked for.
type lacksForm struct{ keyuse.Port }

func (lacksForm) Export(context.Context, hsm.WrappedKey, hsm.Recipient) ([]byte, error) {
	return nil, fmt.Errorf("%w: the device has OAEP only with SHA-1", hsm.ErrUnsupported)
}

func TestADeviceThatLacksAFormAsksAnotherNode(t *testing.T) {
	w := cluster{vaulttest.Found(t), t}
	w.Alter = func(c *vault.Config) { c.Keys = guard.KeysOf(lacksForm{c.Token.(keyuse.Port)}) }
	device := w.Join("n2")
	w.Join("n3")
	w.Genesis()
	w.Unseal()
	w.createExportable(device, "pan", hsm.HMACSHA256)
	private, err := rsa.GenerateKey(rand.Reader, 3072)
	w.must(err)
	export := vault.Export{Name: "pan", Recipient: w.recipientIn(hsm.FormOAEP, &private.PublicKey), Cloud: fsm.CloudAWS, Destination: "a"}
	id := vaulttest.Request()
	call := usage.Call{Door: "grpc", Address: "192.0.2.7:4000"}
	out, err := device.Keys.Export(usage.WithCall(t.Context(), &call), w.Admin, id, export)
	w.must(err)
	w.must(w.Node(out.Node).Uses.Log().Rotate(t.Context())) // only records on the disk are listed
	page, err := device.Uses.List(t.Context(), w.Admin, uses.UseFilter{Node: out.Node, Key: "pan"}, "", 10)
	if err != nil || len(page.Uses) != 1 || page.Uses[0].Address != call.Address || page.Uses[0].Door != call.Door {
		t.Errorf("the exporting node recorded %+v, %v", page.Uses, err)
	}
	secret, err := rsa.DecryptOAEP(sha256.New(), nil, private, out.Wrapped, nil)
	w.must(err)
	w.wantSecret(device, "pan", 1, secret)

	export.Destination = "b"
	if out, err := device.Keys.Export(t.Context(), w.Admin, id, export); err == nil || out.Wrapped != nil {
		t.Errorf("one request id serves two destinations: %v", err)
	}
	_, err = device.Members.ChangeNode(t.Context(), w.Admin, vaulttest.Request(), members.NodeChange{Node: "n1", Action: members.NodeDrain})
	w.must(err)
	_, err = device.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), export)
	if !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), "OAEP only with SHA-1") || strings.Contains(err.Error(), " now") {
		t.Errorf("no node has the form: %v", err)
	}
	// Only the log entry uses up an approval.
	if logged := w.logged("key.export", ""); len(logged) != 1 || !strings.HasSuffix(logged[0].Detail, "cloud=aws destination=a") {
		t.Errorf("logged %+v", logged)
	}
}

// rejectsMaterial is a token that does not accept a key that others do.
type rejectsMaterial struct{ keyuse.Port }

func (rejectsMaterial) Export(context.Context, hsm.WrappedKey, hsm.Recipient) ([]byte, error) {
	return nil, hsm.ErrMaterial
}

func TestAnExportPassesNodesThatRejectTheKey(t *testing.T) {
	w := cluster{vaulttest.Found(t), t}
	w.Alter = func(c *vault.Config) { c.Keys = guard.KeysOf(rejectsMaterial{c.Token.(keyuse.Port)}) }
	n2 := w.Join("n2")
	w.Join("n3")
	w.Genesis()
	w.Unseal()
	w.createExportable(n2, "odd", hsm.ECDSAP256)
	public := &rsa.PublicKey{N: new(big.Int).SetBit(big.NewInt(1), 3071, 1), E: 65537}
	export := vault.Export{Name: "odd", Recipient: w.recipientIn(hsm.FormRSA, public)}
	out, err := n2.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), export)
	if err != nil || out.Node != "n1" || len(out.Warnings) > 0 {
		t.Errorf("exported by %q with %q: %v", out.Node, out.Warnings, err)
	}
	_, err = n2.Members.ChangeNode(t.Context(), w.Admin, vaulttest.Request(), members.NodeChange{Node: "n1", Action: members.NodeDrain})
	w.must(err)
	_, err = n2.Keys.Export(t.Context(), w.Admin, vaulttest.Request(), export)
	if !errors.Is(err, hsm.ErrMaterial) || !strings.Contains(err.Error(), "node n3: key odd version 1") {
		t.Errorf("no node accepts the key: %v", err)
	}
}
