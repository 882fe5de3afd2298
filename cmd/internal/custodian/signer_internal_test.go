package custodian

import (
	"crypto"
	"crypto/ed25519"
	"testing"

	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// A handshake with a distant node can still be under way when the command has finished.
func TestAHandshakeThatOutlivesTheIdentityFails(t *testing.T) {
	id, err := ceremony.NewIdentity("bob")
	if err != nil {
		t.Fatal(err)
	}
	s := signer{&Holder{Identity: id}}
	s.Wipe()
	if _, ok := s.Public().(ed25519.PublicKey); !ok {
		t.Errorf("the public key is a %T", s.Public())
	}
	if signature, err := s.Sign(nil, []byte("handshake"), crypto.Hash(0)); err == nil {
		t.Errorf("a wiped key signed: %x", signature)
	}
}
