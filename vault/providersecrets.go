package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
)

// providerSecrets implements oidc.Secrets with the key of second factors. Their contexts differ, so neither opens as the other.
type providerSecrets struct{ factors *Factors }

// Seal implements oidc.Secrets.
func (p providerSecrets) Seal(ctx context.Context, purpose string, secret []byte) ([]byte, error) {
	f := p.factors
	if err := f.keys.makeOwn(ctx, fsm.FactorKey); err != nil {
		return nil, err
	}
	sealed, err := f.crypto.encrypt(inside(ctx), f.request(fsm.OpSealFactor), Plaintext{Bytes: secret, Context: Context{"provider": purpose}})
	return sealed.Bytes, err
}

// Open implements oidc.Secrets.
func (p providerSecrets) Open(ctx context.Context, purpose string, sealed []byte) ([]byte, error) {
	f := p.factors
	secret, err := f.crypto.decrypt(inside(ctx), f.request(fsm.OpOpenFactor), Ciphertext{Bytes: sealed, Context: Context{"provider": purpose}})
	return secret.Bytes, err
}
