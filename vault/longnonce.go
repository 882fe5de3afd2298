package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// usesLongNonce reports whether this node's HSM encrypts with 16-byte nonces. It refuses a bare ciphertext on such an HSM. That ciphertext
// could not be decrypted later, because it has no header in which to record the nonce's length.
func (cr *Crypto) usesLongNonce(in Plaintext) (bool, error) {
	if !cr.gcm.LongNonce {
		return false, nil
	}
	if in.Bare != nil {
		return true, fmt.Errorf("%w: the HSM of node %s generates 16-byte IVs, and a bare ciphertext needs 12 bytes; "+
			"use Conclave's format (in Vault's API, pass a context), or encrypt on another node", hsm.ErrUnsupported, cr.node)
	}
	return true, nil
}

// decrypt decrypts body, which is the part of a ciphertext that follows the header h.
func (h header) decrypt(ctx context.Context, k guard.Key, body []byte, c Context) ([]byte, error) {
	if h.longNonce {
		return k.DecryptLongNonce(ctx, body, h.aad(c))
	}
	return k.Decrypt(ctx, body, h.aad(c))
}
