package guard

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// SignVerified signs with the key that Use passed to its callback, and then verifies the signature with the public key in the catalog. If
// the signature does not verify, the error is an hsm.ErrIntegrity.
func SignVerified(ctx context.Context, k Key, sel Selected, in hsm.SignInput) ([]byte, error) {
	return SignForWallet(ctx, k, sel, hsm.WalletInput{Plain: in})
}

// SignForWallet signs for a wallet and verifies the signature, as SignVerified does. The signing key may be a child key derived from k. The
// verification matters because a faulty signature could reveal the key. It would also use up the wallet's spending limits on a transaction
// that the blockchain refuses.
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
