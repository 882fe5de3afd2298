package uses

import (
	"net/netip"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// EarlierCaller is a caller who has used only earlier versions of a key, for an operation that gets the current version unless it names
// another. Such a caller depends on the current version too: a quarterly job that signs will use a version that was created yesterday.
type EarlierCaller struct {
	Caller
	Version fsm.Version // the newest that it has used
}

// versionFromInput are the operations that need whichever version made their input.
var versionFromInput = []fsm.Action{
	fsm.OpDecrypt, fsm.OpVerify, fsm.OpVerifyMAC, fsm.OpDecapsulate, fsm.OpTangRecover, fsm.OpOpenFactor, fsm.OpOpenCredential,
	dependence.Asked,
}

// earlierCallers lists the earlier callers of a version that is or will be current. The callers of the newest
// versions come first, and there are at most as many as a node keeps for one version.
func earlierCallers(s *fsm.State, k *fsm.Key, version fsm.Version, record UseRecord) (all []EarlierCaller) {
	if issuing, _ := s.Issuers().Signing(k.Name); version < k.Primary && version != issuing.Version {
		return nil
	}
	type identity struct {
		who     fsm.Actor
		machine netip.Addr
		action  fsm.Action
	}
	seen := map[identity]bool{}
	for v := version; v > 0 && len(all) < usage.MaxLines; v-- {
		for _, c := range record.Of(k.ID, v).Callers {
			id := identity{who: c.Who, action: c.Action}
			if c.Action.ServesTang() {
				id.who, id.machine = "", c.From
			}
			if v < version && !seen[id] && !slices.Contains(versionFromInput, c.Action) {
				all = append(all, EarlierCaller{c, v})
			}
			seen[id] = true
		}
	}
	return all[:min(len(all), usage.MaxLines)]
}
