package guard

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// SignVerified signs with a key that Use has lent, and verifies the signature with the catalog's public key. If
// the signature does not verify, the error is an hsm.ErrIntegrity.
func SignVerified(ctx context.Context, k Key, sel Selected, in hsm.SignInput) ([]byte, error) {
	return SignForWallet(ctx, k, sel, hsm.WalletInput{Plain: in})
}

// SignForWallet is SignVerified for a wallet, whose signer may be a child of the key. A wrong signature could reveal the key, and
// would spend the wallet's limits on a transaction that the chain refuses.
func SignForWallet(ctx context.Context, k Key, sel Selected, in hsm.WalletInput) ([]byte, error) {
	signature, err := signUnverified(ctx, k, in)
	if err != nil {
		return nil, err
	}
	if in.Verify(hsm.Algorithm(sel.Key.Algorithm), sel.Version.PublicKey, signature) != nil {
		return nil, hsm.ErrSignature
	}
	return signature, nil
}

func signUnverified(ctx context.Context, k Key, in hsm.WalletInput) ([]byte, error) {
	if in.Child == nil {
		return k.Sign(ctx, in.Plain)
	}
	signer, ok := k.(keyuse.ChildSigner)
	if !ok {
		return nil, fmt.Errorf("%w: HD and Taproot wallets need a soft token", hsm.ErrUnsupported)
	}
	return signer.SignChild(ctx, *in.Child)
}
