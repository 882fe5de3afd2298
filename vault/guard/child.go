package guard

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
)

// SignChild makes a wallet's signature with a key that Use has lent. A plain one works on every token.
func SignChild(ctx context.Context, k Key, in hsm.ChildInput) ([]byte, error) {
	if in.Plain() {
		return k.Sign(ctx, hsm.SignInput{Scheme: hsm.SchemeECDSASHA256Recoverable, Prehashed: true, Digest: in.Digest[:]})
	}
	signer, ok := k.(keyuse.ChildSigner)
	if !ok {
		return nil, fmt.Errorf("%w: HD and Taproot wallets need a soft token", hsm.ErrUnsupported)
	}
	return signer.SignChild(ctx, in)
}
