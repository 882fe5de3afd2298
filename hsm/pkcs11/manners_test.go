//go:build cgo && unix

package pkcs11_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/internal/testgate"
)

// withManners builds SoftHSM with the manners of another device.
func withManners(t *testing.T, manners ...string) (module string) {
	t.Helper()
	module = filepath.Join(t.TempDir(), "manners.so")
	wrapped := testgate.NeedFile(t, "softhsm2", softHSMPaths...)
	args := []string{"-shared", "-fPIC", "-Wall", "-Werror", fmt.Sprintf("-DREAL=%q", wrapped), "-o", module}
	for _, m := range manners {
		args = append(args, "-D"+m)
	}
	if out, err := exec.Command("cc", append(args, filepath.Join("testdata", "manners.c"), "-ldl")...).CombinedOutput(); err != nil {
		t.Fatalf("building the module: %v\n%s", err, out)
	}
	return module
}

// TestOtherDevices: RFC 5649 is found under each number that a device may have it under, and secret keys get in where plain bytes may not.
func TestOtherDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	for name, manners := range map[string][]string{
		"PKCS#11 3.1":  {"KEY_WRAP=0x210B"},
		"AWS CloudHSM": {"KEY_WRAP=0x8000216F"},
		"FIPS mode":    {"KEY_WRAP=0x210A", "NO_PLAIN_SECRETS"},
	} {
		t.Run(name, func(t *testing.T) {
			opt := unmade(t)
			opt.Module = withManners(t, manners...)
			if err := pkcs11.Initialize(opt, soPIN, pin); err != nil {
				t.Fatal(err)
			}
			token, err := pkcs11.Create(opt, pin)
			if err != nil {
				t.Fatal(err)
			}
			closeAtEnd(t, token)
			importInto(t, token, 1, persistence(1))
			for _, row := range token.Capabilities() {
				if row.Usable() != (lacking[row.Algorithm] == "") {
					t.Errorf("%+v", row)
				}
			}
			for _, alg := range []hsm.Algorithm{hsm.AES256GCM, hsm.HMACSHA256, hsm.ECDSAP256} {
				openKey(t, token, generate(t, token, alg))
			}
		})
	}
}

// TestMastersOfAnotherDevice: with the manners of Thales Luna in its FIPS mode, which has both.
func TestMastersOfAnotherDevice(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	module := withManners(t, "KEY_WRAP=0x80000171", "NO_PLAIN_SECRETS")
	hsmtest.Run(t, func(t *testing.T) (hsm.Token, keyuse.Port) {
		opt := unmade(t)
		opt.Module = module
		if err := pkcs11.Initialize(opt, soPIN, pin); err != nil {
			t.Fatal(err)
		}
		token, err := pkcs11.Create(opt, pin)
		if err != nil {
			t.Fatal(err)
		}
		closeAtEnd(t, token)
		return token, token
	}, hsmtest.DeviceParsesPKCS8, hsmtest.OnlyMasters)
	runTransport(t, module)
}
