//go:build cgo && unix

package pkcs11

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/x509"

	p11 "github.com/miekg/pkcs11"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/internal/selftest"
)

// OAEPBySHA1 lets SoftHSM, which lacks OAEP with SHA-256, decrypt with the sample key of RSA-2048. A good ciphertext is encrypted again
// with SHA-1 on its way to the device.
func OAEPBySHA1() (undo func()) {
	row, _ := lookup(hsm.RSA2048OAEP)
	parsed, _ := x509.ParsePKCS8PrivateKey(selftest.RSA(smallestRSA))
	sample := parsed.(*rsa.PrivateKey)
	row.decrypt = func(m *module, w p11.SessionHandle, key p11.ObjectHandle, ciphertext []byte) ([]byte, error) {
		if plain, err := rsa.DecryptOAEP(sha256.New(), nil, sample, ciphertext, nil); err == nil {
			if ciphertext, err = rsa.EncryptOAEP(sha1.New(), rand.Reader, &sample.PublicKey, plain, nil); err != nil {
				return nil, err
			}
		}
		return m.oaep(w, p11.CKM_SHA_1, p11.CKG_MGF1_SHA1, key, ciphertext)
	}
	return func() {
		row.decrypt = decryptOAEP
		for _, m := range modules.loaded {
			m.rsa.rows = nil // the probe has found the algorithm usable
		}
	}
}
