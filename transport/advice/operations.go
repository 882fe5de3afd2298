package advice

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// KindOf returns a key's kind. Nodes of release 0.3 and earlier name none, so it then follows from the fields that they send.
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

// KindName is the kind as listings show it. It is empty for a destroyed key whose tombstone does not tell.
func KindName(k *vaultpb.Key) string {
	left := func(v *vaultpb.KeyVersion) bool { return !fsm.StateNamed(v.GetState()).Destroyed() }
	if !k.GetPublicOnly() && len(k.GetVersions()) > 0 && !slices.ContainsFunc(k.GetVersions(), left) {
		return ""
	}
	return KindOf(k).Name
}

// KeyOperations returns the operations that callers can be allowed with a key. A Tang key has none: nodes use it for the machines
// in its networks, whatever the grants say.
func KeyOperations(k *vaultpb.Key) keyops.Set { return keyops.Of(k.GetAlgorithm(), KindOf(k)) }
