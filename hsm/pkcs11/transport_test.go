//go:build cgo && unix

package pkcs11_test

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/hsmtest"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/internal/testgate"
)

func runTransport(t *testing.T, module string) {
	t.Helper()
	hsmtest.RunTransport(t, func(t *testing.T) (hsm.Token, keyuse.Port) {
		t.Helper()
		token, _ := createOn(t, module)
		token.SmallImportKeys()
		return token, token
	})
}

func TestImportAndExport(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	runTransport(t, testgate.NeedFile(t, "softhsm2", softHSMPaths...))
}

func sampleOf(t *testing.T, alg hsm.Algorithm) (der, spki []byte) {
	t.Helper()
	der, spki, err := soft.Sample(alg)
	is(t, "a sample key", err, nil)
	return der, spki
}

func recipient(t *testing.T, form hsm.Form) hsm.Recipient {
	t.Helper()
	_, spki := sampleOf(t, hsm.RSA3072)
	to, err := hsm.ParseRecipient(spki, form)
	is(t, "a recipient", err, nil)
	return to
}

// offer makes an import key, and wraps material to it.
func offer(t *testing.T, token *pkcs11.Token, material []byte) (hsm.ImportKey, []byte) {
	t.Helper()
	token.SmallImportKeys()
	k, err := token.NewImportKey(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParsePKIXPublicKey(k.PublicKey())
	public, isRSA := parsed.(*rsa.PublicKey)
	if !isRSA {
		t.Fatalf("the import key is a %T: %v", parsed, err)
	}
	wrapped, err := keywrap.WrapRSASHA1(public, material)
	is(t, "wrapping", err, nil)
	return k, wrapped
}

// TestImportedKeysOpenInTheSoftToken is the mixed cluster: the soft token parses strictly what the device encoded.
func TestImportedKeysOpenInTheSoftToken(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	token, _ := create(t)
	importInto(t, token, 1, nil)
	for _, row := range token.Capabilities() {
		if !row.Usable() || !row.Algorithm.Asymmetric() {
			continue
		}
		der, spki := sampleOf(t, row.Algorithm)
		k, wrapped := offer(t, token, der)
		w, err := k.Import(t.Context(), keyOf(row.Algorithm), hsm.AppendPublicKey(wrapped, spki))
		is(t, "importing "+string(row.Algorithm), err, nil)
		material, err := keywrap.Unwrap(testMaster(t, 1).Wrap, w.Blob)
		is(t, "unwrapping", err, nil)
		if _, got, err := soft.PrepareImport(row.Algorithm, material); err != nil || !bytes.Equal(got, spki) {
			t.Errorf("%s: the soft token finds another key: %v", row.Algorithm, err)
		}
	}
}

// TestOnlyExportableKeysLeaveTheDevice plays an attacker who controls the node, while an import key waits and both keys are open.
func TestOnlyExportableKeysLeaveTheDevice(t *testing.T) {
	token, _ := create(t)
	importInto(t, token, 1, persistence(1))
	kept := generate(t, token, hsm.HMACSHA256)
	leaves, err := token.Generate(t.Context(), keyOf(hsm.HMACSHA256), true)
	is(t, "generating", err, nil)
	openKey(t, token, kept)
	openKey(t, token, leaves)
	_, wrapped := offer(t, token, bytes.Repeat([]byte{7}, 32))
	loot, err := token.Loot(kept.Blob, leaves.Blob, wrapped)
	is(t, "the attack", err, nil)
	want, err := keywrap.Unwrap(testMaster(t, 1).WrapExport, leaves.Blob)
	if err != nil || !slices.EqualFunc(loot, [][]byte{want}, bytes.Equal) {
		t.Errorf("the attacker has %d secrets, want only the exportable key (%v)", len(loot), err)
	}
}

// TestImportAndExportLeaveNothing fails each call that makes or wraps an object, one after the other.
func TestImportAndExportLeaveNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	r := newDevice(t).open(t)
	before, err := r.Objects()
	is(t, "listing", err, nil)
	der, spki := sampleOf(t, hsm.ECDSAP256)
	b := keyOf(hsm.ECDSAP256)
	b.Exportable = true
	for _, call := range []int{cUnwrapKey, cWrapKey, cGenerateKey, cCreateObject} {
		for after, failed := uint64(0), true; failed; after++ {
			k, wrapped := offer(t, r.Token, der)
			r.fail(call, p11.CKR_FUNCTION_FAILED, after, always)
			w, err := k.Import(t.Context(), b, hsm.AppendPublicKey(wrapped, spki))
			if err == nil {
				_, err = r.Export(t.Context(), w, recipient(t, hsm.FormRSASHA1))
			}
			r.heal()
			wantNoVerdict(t, "a failed call", err)
			if failed = err != nil; after == 0 && !failed || after > 10 {
				t.Fatalf("call %d, after %d: %v", call, after, err)
			}
			wantObjects(t, r.Token, "after a failed call", before)
		}
	}
}

func TestAMasterStoredByAnEarlierRelease(t *testing.T) {
	token, opt := create(t)
	importInto(t, token, 1, persistence(1))
	k, err := token.Generate(t.Context(), keyOf(hsm.AES256GCM), true)
	is(t, "generating", err, nil)
	for _, want := range []error{nil, hsm.ErrUnsupported} {
		token = reopen(t, token, opt)
		_, err = token.RestoreMaster(t.Context())
		is(t, "restoring", err, nil)
		_, err = token.Export(t.Context(), k, recipient(t, hsm.FormRSASHA1))
		if is(t, "exporting", err, want); want == nil {
			is(t, "dropping the outbound key", token.DropOutbound(), nil)
		}
	}
	openKey(t, token, k)
}

func TestAMissingFormIsNamed(t *testing.T) {
	for mode, want := range map[string]string{"KEY_WRAP=0x210A": "has the form rsa-aes-sha1", "NO_OAEP": "CKR_MECHANISM_INVALID"} {
		t.Run(mode, func(t *testing.T) {
			token, _ := createOn(t, withManners(t, mode))
			importInto(t, token, 1, nil)
			k, err := token.Generate(t.Context(), keyOf(hsm.AES256GCM), true)
			is(t, "generating", err, nil)
			_, in := token.NewImportKey(t.Context(), hsm.FormRSA)
			_, out := token.Export(t.Context(), k, recipient(t, hsm.FormRSA))
			for _, err := range []error{in, out} {
				if !errors.Is(err, hsm.ErrUnsupported) || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %v, want %q", mode, err, want)
				}
			}
			_, err = token.Export(t.Context(), k, recipient(t, hsm.FormOAEP))
			if want := strings.Replace(want, "rsa-aes", "rsa-oaep", 1); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %q", mode, err, want)
			}
			if err := hsm.Imports(token, hsm.AES256GCM); (err != nil) != (mode == "NO_OAEP") {
				t.Errorf("%s: the capability: %v", mode, err)
			}
		})
	}
}
