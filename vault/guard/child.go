package guard

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// SignForWallet makes a wallet's signature with a key that Use has lent.
func SignForWallet(ctx context.Context, k Key, in hsm.WalletInput) ([]byte, error) {
	if in.Child == nil {
		return k.Sign(ctx, in.Plain)
	}
	signer, ok := k.(keyuse.ChildSigner)
	if !ok {
		return nil, fmt.Errorf("%w: HD and Taproot wallets need a soft token", hsm.ErrUnsupported)
	}
	return signer.SignChild(ctx, *in.Child)
}
