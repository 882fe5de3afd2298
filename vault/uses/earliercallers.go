package uses

import (
	"net/netip"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// EarlierCaller is a caller who has not used a key's current version yet, but probably will. They have used an earlier version,
// for an operation that picks the current version by default. For example, a job that signs once a quarter depends on a version
// that was created yesterday.
type EarlierCaller struct {
	Caller
	Version fsm.Version // the newest version that this caller has used
}

// versionFromInput lists the operations whose input determines the key version. A decryption, for example, needs the version
// that made the ciphertext.
var versionFromInput = []fsm.Action{
	fsm.OpDecrypt, fsm.OpVerify, fsm.OpVerifyMAC, fsm.OpDecapsulate, fsm.OpTangRecover, fsm.OpOpenFactor, fsm.OpOpenCredential,
	dependence.Asked,
}

// earlierCallers lists the callers who are likely to use a version because they have used earlier versions (see EarlierCaller).
// It returns nil unless the version is current or will become current. Callers of newer versions come first, and the list has
// at most usage.MaxLines entries.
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
