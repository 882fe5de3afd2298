package soft

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/k256"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

var _ keyuse.ChildSigner = (*workingCopy)(nil)

// SignChild implements keyuse.ChildSigner.
func (c *workingCopy) SignChild(ctx context.Context, in hsm.ChildInput) ([]byte, error) {
	return use(ctx, c, "sign with a child key", func(m *secp256k1Key) ([]byte, error) {
		// Only a BIP-32 key may sign with its children. An ecdsa-secp256k1 key may later move to a PKCS #11 device, which cannot derive
		// child keys. Funds at a child's address could then not be spent.
		if c.algorithm != hsm.BIP32Secp256k1 {
			return nil, fmt.Errorf("%w: HD and Taproot signatures need a key for %s, not %s", hsm.ErrUnsupported, hsm.BIP32Secp256k1, c.algorithm)
		}
		if err := in.Validate(); err != nil {
			return nil, err
		}
		child, _, err := m.key.Derive(in.ChainCode, in.Path)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", hsm.ErrInput, err)
		}
		defer child.Wipe()
		if in.Taproot {
			return signTaproot(child, in.Digest)
		}
		return child.Sign(in.Digest).Recoverable(), nil
	})
}

func signTaproot(internal *k256.PrivateKey, digest [k256.Size]byte) ([]byte, error) {
	output, err := internal.Taproot()
	if err != nil {
		return nil, err
	}
	defer output.Wipe()
	var aux [k256.Size]byte
	if _, err := rand.Read(aux[:]); err != nil {
		return nil, err
	}
	return output.SignSchnorr(digest, aux)
}
