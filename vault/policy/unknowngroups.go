package policy

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// UnknownGroups is the Question.Groups of a session whose token lacked the groups claim. Every deny rule for a
// group of the provider applies to such a session, and no grant for a group does. No group can have this name.
const UnknownGroups Names = "\x00unknown"

// GroupsIn returns the groups by which a caller is judged. It reads the session's record, because a Principal may have been
// forwarded by a node of an earlier release.
func (p Principal) GroupsIn(s *fsm.State) Names {
	if p.Groups == "" && p.ByToken() && p.ID.Role() == fsm.RoleForeign {
		if record := s.CertificateRecord(p.Serial); record != nil && record.Session().GroupsUnknown {
			return UnknownGroups
		}
	}
	return p.Groups
}

// Presumed reports whether a rule applies to an identity only because its groups are unknown.
func Presumed(g *fsm.Grant, who fsm.Who, groups Names) bool {
	return groups == UnknownGroups && g.Deny && g.Who.IsGroup() && g.Who.Authority() == who.Authority()
}

// WhyPresumed returns a clause to append to the mention of a rule, if Presumed holds for it. Otherwise it returns "".
func (q Question) WhyPresumed(g *fsm.Grant) string {
	if !Presumed(g, fsm.WhoOf(q.ID), q.Groups) {
		return ""
	}
	return fmt.Sprintf(": a deny for any group of %s applies, because the login's token had no groups claim; "+
		"have the provider send the claim, and log in again", g.Who.Authority())
}
