package policy

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// OwnFolder is where the KMIP objects of an identity go unless its grants name another path.
func OwnFolder(who fsm.Actor) fsm.Scope { return fsm.Scope("kmip/" + who.Name()) }

// Folders lists the paths on which grants give a caller one of some actions, because KMIP requests name no folder. A caller whose
// rights name no path, such as an administrator, has OwnFolder. The caller may still be denied the actions there: ask Authorize.
func Folders(s *fsm.State, p Principal, actions ...fsm.Action) []fsm.Scope {
	var folders []fsm.Scope
	gives := func(g *fsm.Grant) bool {
		return !g.Deny && slices.ContainsFunc(actions, func(a fsm.Action) bool { return g.Covers(a.Deed(), p.ID.Role()) })
	}
	Question{ID: p.ID, Groups: p.Groups}.his(s, func(grants map[fsm.Scope][]*fsm.Grant) {
		for scope, all := range grants {
			if _, byClass := scope.Class(); !byClass && scope != fsm.Everything && slices.ContainsFunc(all, gives) {
				folders = append(folders, scope)
			}
		}
	})
	if len(folders) == 0 {
		return []fsm.Scope{OwnFolder(p.ID)}
	}
	slices.Sort(folders)
	return slices.Compact(folders)
}
