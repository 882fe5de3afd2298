package guard

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// EncryptUnborn encrypts with a key that was just generated and is not in the catalog yet. One log entry can then carry both the new key
// and the ciphertext. Such a key has no lifecycle state or access rights to check. EncryptUnborn refuses a key that is already in the
// catalog, because it would bypass that key's checks.
func (g *Guard) EncryptUnborn(ctx context.Context, name fsm.KeyName, id fsm.KeyID, algorithm string, m fsm.Material,
	plaintext, aad []byte,
) ([]byte, error) {
	if g.cfg.State().KeyRecordByID(id) != nil {
		return nil, fmt.Errorf("%w: key %s is in the catalog", ErrWrongKey, id)
	}
	version := fsm.KeyVersion{Version: 1, Generation: m.Generation, Exportable: m.Exportable, Blob: m.Blob, MAC: m.MAC}
	var sealed []byte
	err := g.masters.with(ctx, Wrapped(g.cfg.ClusterID(), fsm.Key{ID: id, Algorithm: algorithm}, version), func(w hsm.WrappedKey) error {
		key, err := g.cfg.Keys.port.Open(ctx, w)
		if err != nil {
			return err
		}
		defer key.Release()
		if sealed, err = key.Encrypt(ctx, plaintext, aad); err != nil {
			return err
		}
		return checkDecrypts(ctx, key, sealed, plaintext, aad)
	})
	if err != nil {
		return nil, g.reportNewKeyFault(name, err)
	}
	return sealed, nil
}

// checkDecrypts verifies that a new ciphertext decrypts to its plaintext. The HSM does not check this itself, and the ciphertext will be
// the only copy of a client's key.
func checkDecrypts(ctx context.Context, key Key, sealed, plaintext, aad []byte) error {
	decrypt := key.Decrypt
	if len(sealed) == hsm.LongNonceSize+len(plaintext)+hsm.TagSize { // the device has chosen its own nonce
		decrypt = key.DecryptLongNonce
	}
	opened, err := decrypt(ctx, sealed, aad)
	defer clear(opened)
	if errors.Is(err, hsm.ErrVerify) || (err == nil && subtle.ConstantTimeCompare(opened, plaintext) != 1) {
		return hsm.ErrCiphertext
	}
	return err
}
