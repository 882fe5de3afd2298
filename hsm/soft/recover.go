package soft

import (
	"bytes"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
)

// RecoverWalletKey unwraps a wallet's private key for custodians who have reconstructed the master outside any token. It works for keys
// from every backend. A node cannot call it, because a token never reveals its master. The result is the scalar of a secp256k1 key or the
// seed of an Ed25519 key, and the caller must wipe it.
func RecoverWalletKey(m *hsm.Master, k hsm.WrappedKey) ([]byte, error) {
	a := algorithms[k.Binding.Algorithm]
	if !a.curve.Equal(oidSecp256k1) && k.Binding.Algorithm != hsm.Ed25519 {
		return nil, fmt.Errorf("%w: recovering a key for %s", hsm.ErrUnsupported, k.Binding.Algorithm)
	}
	r := new(region)
	defer r.close()
	s, err := openSession(m, r)
	if err != nil {
		return nil, err
	}
	defer s.Shut()
	material, err := s.unwrapKey(k)
	if err != nil {
		return nil, err
	}
	defer clear(material)
	scalar, public, err := a.parse(material)
	if err != nil || !bytes.HasSuffix(k.Binding.PublicKey, public) {
		return nil, errMaterial
	}
	return bytes.Clone(scalar), nil
}
