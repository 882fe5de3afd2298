package policy

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// GrantedScopes returns the scopes on which p has a grant for the action. The action may still be refused there, by a deny rule
// or by a grant's conditions.
func GrantedScopes(s *fsm.State, p Principal, a fsm.Action) (scopes []fsm.Scope) {
	gives := func(g *fsm.Grant) bool { return !g.Deny && g.Covers(a.Deed(), p.ID.Role()) }
	p.Asks(s, a.Deed(), fsm.Resource{}).his(s, func(byScope map[fsm.Scope][]*fsm.Grant) {
		for scope, grants := range byScope {
			if slices.ContainsFunc(grants, gives) {
				scopes = append(scopes, scope)
			}
		}
	})
	return scopes
}
