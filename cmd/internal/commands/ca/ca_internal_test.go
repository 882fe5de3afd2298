package ca

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestANodeThatIgnoresTheKeyIdentifierIsNoticed(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	draft := &x509.Certificate{SubjectKeyId: []byte{0x0a, 0x1b}}
	der, err := x509.CreateCertificate(rand.Reader, draft, draft, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	reply := &vaultpb.IssuedReply{Certificate: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))}
	for chosen, heeded := range map[string]bool{"": true, "0a1b": true, "0A:1B": true, "0a1c": false} {
		if err := checkKeyIdentifier(reply, chosen); (err == nil) != heeded {
			t.Errorf("%q: %v", chosen, err)
		}
	}
}
