package vault_test

import (
	"errors"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/release/releasetest"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

func TestACiphertextOfANewerRelease(t *testing.T) {
	w := start(t)
	n := w.Node("n1")
	w.create(n, "box", hsm.AES256GCM)
	out, err := n.Crypto.Encrypt(t.Context(), w.Admin, "box", vault.Plaintext{Bytes: []byte("hello")})
	w.must(err)
	out.Bytes[0] = 3
	_, err = n.Crypto.Decrypt(t.Context(), w.Admin, "box", vault.Ciphertext{Bytes: out.Bytes})
	releasetest.Refused(t, "the ciphertext", err, control.ErrNotVerified)

	_, err = n.Crypto.Decrypt(t.Context(), w.Admin, "box", vault.Ciphertext{Bytes: []byte("any text begins with a byte that is above 2")})
	if !errors.Is(err, control.ErrNotVerified) || errors.Is(err, release.ErrNewer) {
		t.Errorf("a text that is not a ciphertext: %v", err)
	}
}
