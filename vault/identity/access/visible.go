package access

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Visible returns the grants and deny rules that Keeper.Grants lists for a caller.
func Visible(s *fsm.State, c policy.Principal) []*fsm.Grant {
	visible, _ := Filter{}.visible(s, c) // an empty filter is valid
	return slices.DeleteFunc(s.Access().Grants(), func(g *fsm.Grant) bool { return !visible(g) })
}
