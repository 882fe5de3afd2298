package advice

import (
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyops"
)

// KeyOperations returns the operations that callers can be allowed with a key. A Tang key has none: nodes use it for the machines
// in its networks, whatever the grants say.
func KeyOperations(k *vaultpb.Key) keyops.Set {
	if len(k.GetTangNetworks()) > 0 {
		return keyops.Set{}
	}
	return keyops.Of(k.GetAlgorithm(), k.GetIssues()).OrObject(k.GetObject() != nil)
}
