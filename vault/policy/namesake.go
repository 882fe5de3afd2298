package policy

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// ExplainNameCollision explains a refusal to a user of an identity provider who is called NAME~N, because another account had NAME first.
// The text says why the grants for NAME do not apply to them. It is empty for all other callers. It depends only on the caller, so adding
// it to a refusal reveals nothing about keys.
func ExplainNameCollision(s *fsm.State, id fsm.Actor) string {
	a := s.Foreign().Vouching(id)
	if a == nil || a.Provider == nil {
		return ""
	}
	who := fsm.WhoOf(id)
	first, later := who.FirstHolder()
	if !later {
		return ""
	}
	why := fmt.Sprintf("you are %s, and grants for %s do not apply to you, because that name belongs to a different value of the claim %s",
		who, first, a.Provider.SubjectClaim)
	byName, p := *a, *a.Provider
	byName.Provider, p.SubjectClaim = &p, p.IdentityClaim
	if !a.CanBindByName(byName) {
		return why + ". If both are the same account or job, add the provider under a new name with a --subject-claim that they share"
	}
	return why + fmt.Sprintf(", as when an account is deleted and recreated. If a recreated account should keep its grants, "+
		"an administrator can repeat %s with --subject-claim %s", suggest.Command("conclave provider add %s", a.Name),
		p.IdentityClaim)
}
