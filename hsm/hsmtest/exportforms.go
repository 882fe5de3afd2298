package hsmtest

import (
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
)

// testExportForms checks the export forms that exist only for cloud key managers. A device may report that it does not support a form, but
// the soft token must support them all.
func testExportForms(t *testing.T, r *rig) {
	private := privateRSA(t, 0)
	spki := Recipient(t, &private.PublicKey).PublicKey()
	for form, unwrap := range map[hsm.Form]func([]byte) ([]byte, error){
		hsm.FormOAEP:     func(wrapped []byte) ([]byte, error) { return rsa.DecryptOAEP(sha256.New(), nil, private, wrapped, nil) },
		hsm.FormOAEPSHA1: func(wrapped []byte) ([]byte, error) { return rsa.DecryptOAEP(sha1.New(), nil, private, wrapped, nil) },
		hsm.FormRSASHA1: func(wrapped []byte) ([]byte, error) {
			n := min(private.Size(), len(wrapped))
			kek, err := rsa.DecryptOAEP(sha1.New(), nil, private, wrapped[:n], nil)
			if err != nil || len(kek) != 32 {
				return nil, errors.New("the first part is not an AES-256 key under OAEP with SHA-1")
			}
			return keywrap.Unwrap(kek, wrapped[n:])
		},
	} {
		to, err := hsm.ParseRecipient(spki, form)
		if err != nil {
			t.Fatal(err)
		}
		lacks := func(err error) bool { return errors.Is(err, hsm.ErrUnsupported) && r.token.Info().Backend != "soft" }
		for _, alg := range r.transportable(t) {
			what := string(alg) + " by " + string(form)
			material, k := r.materialOf(t, alg)
			wrapped, err := r.export(t, k, to)
			switch {
			case err != nil && wrapped != nil:
				t.Errorf("%s: material is returned with the error %v", what, err)
			case lacks(err):
			case form.IsDirectOAEP() && alg.Asymmetric():
				is(t, what, err, hsm.ErrInput)
			case err != nil:
				t.Errorf("%s: %v", what, err)
			default:
				if got, err := unwrap(wrapped); equals(t, what, r.unpadded(got, material), material, err) != nil {
					t.Errorf("%s: %v", what, err)
				}
			}
		}
		if wrapped, err := r.export(t, r.keyFor(t, hsm.AES256GCM, false), to); wrapped != nil || !lacks(err) && !errors.Is(err, hsm.ErrInput) {
			t.Errorf("a key that is not exportable, by %s: %d bytes, %v", form, len(wrapped), err)
		}
	}
}
