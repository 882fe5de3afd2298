package token

import (
	"context"

	"github.com/conclave-vault/conclave/hsm/fips"
	"github.com/conclave-vault/conclave/hsm/pkcs11"
)

// Rehearse tries what a node needs from its PKCS #11 device, see pkcs11.Token.Rehearse. It returns nil for the embedded token.
func Rehearse(ctx context.Context, t Token, persistent bool) (*pkcs11.Findings, error) {
	switch t := t.(type) {
	case *fips.Gated:
		return Rehearse(ctx, t.Backend, persistent)
	case *pkcs11.Token:
		found, err := t.Rehearse(ctx, persistent)
		return &found, err
	}
	return nil, nil
}
