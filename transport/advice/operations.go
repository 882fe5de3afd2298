package advice

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// KindOf returns a key's kind. A destroyed key names none, nor does one that is only planned, so it then follows from the other fields.
func KindOf(k *vaultpb.Key) *fsm.KeyKind {
	if k.GetKind() != "" {
		return fsm.KindNamed(k.GetKind())
	}
	stored := fsm.Key{
		Algorithm: k.GetAlgorithm(), PublicOnly: k.GetPublicOnly(), Issues: fsm.Issues(k.GetIssues()), Wallet: fsm.Family(k.GetWallet()),
	}
	if k.GetObject() != nil {
		stored.Object = new(fsm.Object)
	}
	if len(k.GetTangNetworks()) > 0 {
		stored.Tang = new(fsm.Tang)
	}
	if k.GetConvergent() {
		stored.Derivation = fsm.DerivationConvergent
	} else if k.GetDerived() {
		stored.Derivation = fsm.DerivationHKDF
	}
	return stored.Kind()
}

// KeyOperations returns the operations that callers can be allowed with a key. A Tang key has none: nodes use it for the machines
// in its networks, whatever the grants say.
func KeyOperations(k *vaultpb.Key) keyops.Set { return keyops.Of(k.GetAlgorithm(), KindOf(k)) }
