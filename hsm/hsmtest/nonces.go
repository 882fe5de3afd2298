package hsmtest

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"testing"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// decrypter returns the method of key that opens ciphertexts with a nonce of the given size.
func decrypter(key keyuse.Key, nonce int) func(ctx context.Context, ciphertext, aad []byte) ([]byte, error) {
	if nonce == hsm.LongNonceSize {
		return key.DecryptLongNonce
	}
	return key.Decrypt
}

// testNonces shows that any two tokens can decrypt each other's ciphertexts, by testing each token against Go's AES-GCM. Go must decrypt
// the token's ciphertext, and the token must decrypt Go's ciphertexts with both nonce sizes.
func testNonces(t *testing.T, open Factory, noLongNonces bool) {
	r := unsealed(t, open)
	material, message, aad := bytes.Repeat([]byte{9}, 32), []byte("attack at dawn"), []byte("context")
	key := r.open(t, r.wrap(t, binding(hsm.AES256GCM), material))
	block, err := aes.NewCipher(material)
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{hsm.NonceSize, hsm.LongNonceSize} {
		aead, err := cipher.NewGCMWithNonceSize(block, size)
		if err != nil {
			t.Fatal(err)
		}
		if size == r.token.Info().GCM.NonceSize() {
			sealed, err := key.Encrypt(t.Context(), message, aad)
			if err != nil {
				t.Fatal(err)
			}
			got, err := aead.Open(nil, sealed[:size], sealed[size:], aad)
			is(t, "the token's ciphertext", equals(t, "decrypted", got, message, err), nil)
		}
		nonce, decrypt := bytes.Repeat([]byte{3}, size), decrypter(key, size)
		sealed := aead.Seal(bytes.Clone(nonce), nonce, message, aad)
		got, err := decrypt(t.Context(), sealed, aad)
		if size == hsm.LongNonceSize && noLongNonces {
			is(t, "a nonce that the device refuses", err, hsm.ErrDevice)
			continue
		}
		is(t, "Go's ciphertext", equals(t, "decrypted", got, message, err), nil)
		_, err = decrypt(t.Context(), sealed, nil)
		is(t, "another context", err, hsm.ErrVerify)
		_, err = decrypt(t.Context(), sealed[:size-1], aad)
		is(t, "less than a nonce", err, hsm.ErrVerify)
	}
}
