package soft

import (
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
)

// No test can reach the expanded key that crypto/ed25519 caches, so this one changes the copy that it is compared with.
func TestEd25519WithholdsASignatureIfTheExpandedKeysDiffer(t *testing.T) {
	for name, damage := range map[string]func(*ed25519Key){
		"scalar": func(e *ed25519Key) { e.scalar.Negate(&e.scalar) },
		"prefix": func(e *ed25519Key) { e.prefix[0] ^= 1 },
	} {
		opened, err := openEd25519(hsm.Ed25519, make([]byte, ed25519.SeedSize), nil, nil)
		key, ok := opened.(*ed25519Key)
		if !ok {
			t.Fatal(err)
		}
		in := hsm.SignInput{Message: make([]byte, maxRehashed)}
		if _, err := key.sign(in); err != nil {
			t.Fatal(err)
		}
		damage(key)
		if signature, err := key.sign(in); signature != nil || !errors.Is(err, hsm.ErrSignature) {
			t.Errorf("with another %s: %x, %v", name, signature, err)
		}
	}
}
