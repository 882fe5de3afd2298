package keyuse

import (
	"context"

	"github.com/conclave-vault/conclave/hsm"
)

// ChildSigner is a Key of a token that supports hsm.BIP32Secp256k1.
type ChildSigner interface {
	// SignChild derives a key, signs with it and wipes it. No call returns a child's secret, because that and the xpub would give
	// the parent's. hsm.ErrUnsupported for a key of another algorithm, hsm.ErrInput for a bad path.
	SignChild(ctx context.Context, in hsm.ChildInput) ([]byte, error)
}
