package textfile

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"testing"

	"github.com/youmark/pkcs8"
	"software.sslmate.com/src/go-pkcs12"
)

func FuzzEncryptedKeysNeverPanic(f *testing.F) {
	key, password := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), []byte("password")
	for _, encoder := range []*pkcs12.Encoder{pkcs12.LegacyDES, pkcs12.Modern2023} {
		file, err := encoder.WithIterations(1).Encode(key, &x509.Certificate{Raw: []byte{0}}, nil, string(password))
		if err != nil {
			f.Fatal(err)
		}
		f.Add(file)
	}
	cheap := pkcs8.ScryptOpts{SaltSize: 8, CostParameter: 2, BlockSize: 1, ParallelizationParameter: 1}
	file, err := pkcs8.MarshalPrivateKey(key, password, &pkcs8.Opts{Cipher: pkcs8.AES128CBC, KDFOpts: cheap})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(file)
	f.Fuzz(func(t *testing.T, file []byte) {
		before := bytes.Clone(file)
		for _, open := range []func(der, password []byte) ([]byte, error){keyInPKCS12, decryptPKCS8} {
			if plain, err := open(file, password); err == nil {
				clear(plain)
			}
		}
		if !bytes.Equal(file, before) {
			t.Error("the file was changed")
		}
	})
}
