package soft

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

var _ keyuse.Deriver = (*workingCopy)(nil)

// EncryptDerived implements keyuse.Deriver.
func (c *workingCopy) EncryptDerived(ctx context.Context, info, plaintext, aad []byte, convergent bool) ([]byte, error) {
	return use(ctx, c, "encrypt", func(m *cipherKey) ([]byte, error) {
		return m.withDerivedKeys(info, func(key, nonceKey []byte) ([]byte, error) {
			if convergent {
				return encryptConvergent(key, nonceKey, plaintext, aad)
			}
			aead, err := newGCM(key)
			if err != nil {
				return nil, err
			}
			// The derived key's schedule needs no checksum or second copy. It lives for only one call, and the working copy's checksum
			// covers the key from which it was derived.
			return (&cipherKey{aead: aead, second: aead}).encrypt(plaintext, aad)
		})
	})
}

// DecryptDerived implements keyuse.Deriver.
func (c *workingCopy) DecryptDerived(ctx context.Context, info, ciphertext, aad []byte) ([]byte, error) {
	return use(ctx, c, "decrypt", func(m *cipherKey) ([]byte, error) {
		return m.withDerivedKeys(info, func(key, _ []byte) ([]byte, error) {
			aead, err := newGCM(key)
			if err != nil {
				return nil, err
			}
			return (&cipherKey{aead: aead}).decrypt(ciphertext, aad)
		})
	})
}

// withDerivedKeys derives two keys for the context info: an encryption key, and a key for computing convergent nonces. It calls f with both
// keys, and wipes them afterwards.
func (c *cipherKey) withDerivedKeys(info []byte, f func(key, nonceKey []byte) ([]byte, error)) ([]byte, error) {
	if len(info) == 0 || len(info) > hsm.MaxAAD {
		return nil, fmt.Errorf("%w: the context of a derived key has 1 to %d bytes", hsm.ErrInput, hsm.MaxAAD)
	}
	keys, err := hkdf.Key(sha256.New, c.key, nil, string(info), len(c.key)+sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("deriving a key: %w", err)
	}
	defer clear(keys)
	return f(keys[:len(c.key)], keys[len(c.key):])
}

func encryptConvergent(key, nonceKey, plaintext, aad []byte) ([]byte, error) {
	if err := hsm.ValidatePlaintext(plaintext, aad); err != nil {
		return nil, err
	}
	if len(aad) != 0 {
		return nil, fmt.Errorf("%w: a convergent key does not encrypt with associated data, because equal plaintexts would repeat a nonce; "+
			"put that data into the context", hsm.ErrInput)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil { // Go's FIPS 140-only mode does not let the caller choose the nonce
		return nil, fmt.Errorf("%w: %w", hsm.ErrUnsupported, err)
	}
	mac := hmac.New(sha256.New, nonceKey)
	mac.Write(plaintext)
	nonce := mac.Sum(nil)[:aead.NonceSize():aead.NonceSize()]
	sealed := aead.Seal(nonce, nonce, plaintext, nil)
	if err := checkDecrypts(aead, nonce, sealed[len(nonce):], plaintext, nil); err != nil {
		return nil, err
	}
	return sealed, nil
}
