package hsm_test

import (
	"bytes"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
)

func FuzzAnAppendedPublicKeyIsCutOff(f *testing.F) {
	f.Add([]byte("wrapped"), []byte("public"))
	f.Add([]byte("wrapped"), []byte{})
	f.Add([]byte("-----BEGIN PUBLIC KEY-----\n"), []byte{})
	f.Fuzz(func(t *testing.T, wrapped, spki []byte) {
		gotWrapped, gotSPKI, err := hsm.CutPublicKey(hsm.AppendPublicKey(wrapped, spki))
		if bytes.Contains(wrapped, []byte("-----BEGIN")) {
			if err == nil && !bytes.HasPrefix(wrapped, gotWrapped) {
				t.Errorf("%q is no part of the input", gotWrapped)
			}
		} else if err != nil || !bytes.Equal(gotWrapped, wrapped) || !bytes.Equal(gotSPKI, spki) {
			t.Errorf("%q, %q, %v", gotWrapped, gotSPKI, err)
		}
	})
}
