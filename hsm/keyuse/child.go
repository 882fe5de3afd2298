package keyuse

import (
	"context"

	"github.com/conclave-vault/conclave/hsm"
)

// ChildSigner signs with keys that are derived from a Key by BIP-32. A Key implements it if its token supports hsm.BIP32Secp256k1.
type ChildSigner interface {
	// SignChild derives a child key, signs with it and wipes it. No method returns a child's private key, because that
	// key and the xpub together reveal the parent's private key. It returns hsm.ErrUnsupported for a key of another
	// algorithm, and hsm.ErrInput for a bad path.
	SignChild(ctx context.Context, in hsm.ChildInput) ([]byte, error)
}
