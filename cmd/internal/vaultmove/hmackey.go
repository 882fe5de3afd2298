package vaultmove

import (
	"context"
	"crypto"
	_ "crypto/sha256" // for crypto.Hash.New
	_ "crypto/sha512"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// plaintextRoute is the only way to the HMAC key that Vault keeps with a key of another type.
const plaintextRoute = "export/hmac-key"

var macHashes = map[hsm.Algorithm]crypto.Hash{hsm.HMACSHA256: crypto.SHA256, hsm.HMACSHA384: crypto.SHA384, hsm.HMACSHA512: crypto.SHA512}

// fitSecret returns a secret of the hash's size that gives the same MACs, if there is one. HMAC pads a short secret with zeros, and
// replaces one that is longer than a block by its hash (RFC 2104 §2).
func fitSecret(alg hsm.Algorithm, secret []byte) (fitted []byte, ok bool) {
	h := macHashes[alg].New()
	switch {
	case len(secret) <= h.Size():
		fitted = make([]byte, h.Size())
		copy(fitted, secret)
		return fitted, true
	case len(secret) > h.BlockSize():
		h.Write(secret)
		return h.Sum(nil), true
	}
	return nil, false
}

// wrapHMACKey reads a version's HMAC key in plaintext, and wraps it in this process.
func (s *Source) wrapHMACKey(ctx context.Context, k *vaultKey, alg hsm.Algorithm, version uint32, to hsm.Recipient) ([]byte, error) {
	secret, err := s.export(ctx, plaintextRoute, k, version, "")
	if err != nil {
		return nil, err
	}
	defer clear(secret)
	fitted, ok := fitSecret(alg, secret)
	if !ok {
		return nil, fmt.Errorf("a secret of %d bytes cannot be used with %s", len(secret), hashOf(alg))
	}
	defer clear(fitted)
	return to.Wrap(fitted)
}
