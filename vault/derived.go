package vault

import (
	"context"
	"encoding/base64"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// A key with an fsm.Derivation uses the ciphertext format of HashiCorp Vault's derived keys. That format has no header, so the request must
// name the key version. The derivation context and the associated data are passed in base64, as two entries of the request's Context with
// the names below. Grants and approvals can thus check them as they check the context of any other key.
const (
	derivationContext = "context"
	derivationData    = "associated_data"
)

// derivedUse holds the inputs of one use of a derived key.
type derivedUse struct {
	key       guard.Deriver
	info, aad []byte
}

func (cr *Crypto) newDerivedUse(k guard.Key, s guard.Selected, bound Context) (derivedUse, error) {
	key, derives := k.(guard.Deriver)
	if info := cr.token.Info(); !derives || !info.Derives {
		return derivedUse{}, fmt.Errorf("%w: key %s is derived for each context, which needs a soft token with the setting fips off; "+
			"node %s has %s", hsm.ErrUnsupported, s.Key.Name, cr.node, info.Model)
	}
	inputs := map[string][]byte{}
	for name, value := range bound {
		decoded, err := base64.StdEncoding.DecodeString(value)
		// Accept only canonical base64. With another encoding of the same bytes, a caller could evade a deny rule that names the context.
		canonical := base64.StdEncoding.EncodeToString(decoded) == value
		if err != nil || !canonical || name != derivationContext && name != derivationData {
			return derivedUse{}, fmt.Errorf("%w: key %s is derived, and its context has only the pairs %s=BASE64 and %s=BASE64",
				control.ErrInvalid, s.Key.Name, derivationContext, derivationData)
		}
		inputs[name] = decoded
	}
	if len(inputs[derivationContext]) == 0 {
		return derivedUse{}, fmt.Errorf("%w: missing 'context' for key derivation: key %s is derived, and needs the pair %s=BASE64",
			control.ErrInvalid, s.Key.Name, derivationContext)
	}
	return derivedUse{key, inputs[derivationContext], inputs[derivationData]}, nil
}

func (cr *Crypto) encryptDerived(ctx context.Context, k guard.Key, s guard.Selected, in Plaintext) ([]byte, error) {
	use, err := cr.newDerivedUse(k, s, in.Context)
	if err != nil {
		return nil, err
	}
	return use.key.EncryptDerived(ctx, use.info, in.Bytes, use.aad, s.Key.Derivation == fsm.DerivationConvergent)
}

func (cr *Crypto) decryptDerived(ctx context.Context, k guard.Key, s guard.Selected, in Ciphertext) ([]byte, error) {
	use, err := cr.newDerivedUse(k, s, in.Context)
	if err != nil {
		return nil, err
	}
	if in.Version == 0 && len(s.Key.Versions) > 1 {
		return nil, fmt.Errorf("%w: key %s is derived, and a ciphertext that Conclave's API made with it does not name its version: "+
			"give the version with the request, or as vault:vVERSION:BASE64",
			control.ErrInvalid, s.Key.Name)
	}
	return use.key.DecryptDerived(ctx, use.info, in.Bytes, use.aad)
}
