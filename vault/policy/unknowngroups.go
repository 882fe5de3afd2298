package policy

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
)

// UnknownGroups is the value of Question.Groups for a user whose login token had no groups claim. Such a user could be in any
// group. Every deny rule for a group of their identity provider therefore applies to them, and no grant for a group does. No real
// group can have this name.
const UnknownGroups Names = "\x00unknown"

// GroupsIn returns the groups to use when authorising the caller, or UnknownGroups. It looks in the session's record to learn whether the
// groups are unknown, because p may have been forwarded by a node whose older release does not say so.
func (p Principal) GroupsIn(s *fsm.State) Names {
	if p.Groups == "" && p.ByToken() && p.ID.Role() == fsm.RoleForeign {
		if record := s.CertificateRecord(p.Serial); record != nil && record.Session().GroupsUnknown {
			return UnknownGroups
		}
	}
	return p.Groups
}

// IsDeniedForUnknownGroups reports whether g is a deny rule for a group that applies to an identity only because the identity's groups are
// unknown.
func IsDeniedForUnknownGroups(g *fsm.Grant, who fsm.Who, groups Names) bool {
	return groups == UnknownGroups && g.Deny && g.Who.IsGroup() && g.Who.Authority() == who.Authority()
}

// ExplainUnknownGroups explains that a deny rule applies only because the caller's groups are unknown (see Presumed). The text is meant to
// follow the rule's name in a message. It is empty for any other rule.
func (q Question) ExplainUnknownGroups(g *fsm.Grant) string {
	if !IsDeniedForUnknownGroups(g, fsm.WhoOf(q.ID), q.Groups) {
		return ""
	}
	return fmt.Sprintf(": a deny for any group of %s applies, because the login's token had no groups claim; "+
		"have the provider send the claim, and log in again", g.Who.Authority())
}
