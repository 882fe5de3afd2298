package soft

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// DecryptLongNonce implements keyuse.Key. It expands the AES key again on every call. Few clusters have ciphertexts with long nonces, so an
// open key does not cache a key schedule for them.
func (c *workingCopy) DecryptLongNonce(ctx context.Context, ciphertext, aad []byte) ([]byte, error) {
	return use(ctx, c, "decrypt", func(m *cipherKey) ([]byte, error) {
		if size := len(ciphertext) - hsm.LongNonceSize - hsm.TagSize; size < 0 || size > hsm.MaxMessage || len(aad) > hsm.MaxAAD {
			return nil, hsm.ErrVerify
		}
		block, err := aes.NewCipher(m.key)
		if err != nil {
			return nil, err
		}
		aead, err := cipher.NewGCMWithNonceSize(block, hsm.LongNonceSize)
		if err != nil { // Go's FIPS 140-only mode allows only 12-byte nonces
			return nil, fmt.Errorf("%w: %w", hsm.ErrUnsupported, err)
		}
		plaintext, err := aead.Open(nil, ciphertext[:hsm.LongNonceSize], ciphertext[hsm.LongNonceSize:], aad)
		if err != nil {
			return nil, hsm.ErrVerify
		}
		return plaintext, nil
	})
}
