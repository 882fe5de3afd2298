package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// usesLongNonce reports whether this node's device encrypts with 16-byte nonces. It returns an error if readers could not open such a
// ciphertext: a bare ciphertext has no header to give the nonce's length, and a node of feature level 1 does not know the header's format.
func (cr *Crypto) usesLongNonce(ctx context.Context, in Plaintext) (bool, error) {
	if !cr.gcm.LongNonce {
		return false, nil
	}
	if in.Bare != nil {
		return true, fmt.Errorf("%w: the HSM of node %s generates 16-byte IVs, and a bare ciphertext needs 12 bytes; "+
			"use Conclave's format (in Vault's API, pass a context), or encrypt on another node", hsm.ErrUnsupported, cr.node)
	}
	what := "encrypting on node " + string(cr.node) + ", whose HSM generates 16-byte IVs,"
	return true, cr.plane.AtLevel(ctx, func(s *fsm.State) fsm.Result { return s.Requires(fsm.LongNonceLevel, what) })
}

// decrypt opens the bytes that follow the header.
func (h header) decrypt(ctx context.Context, k guard.Key, body []byte, c Context) ([]byte, error) {
	if h.longNonce {
		return k.DecryptLongNonce(ctx, body, h.aad(c))
	}
	return k.Decrypt(ctx, body, h.aad(c))
}
