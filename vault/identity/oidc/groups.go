package oidc

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// maxWarnings of omitted groups name them. The rest are counted.
const maxWarnings = 8

// addGroups gives a session the token's groups. A group that no grant can name is omitted with a warning, because one such group
// in a company's directory must not keep its members out.
func (c claims) addGroups(s *fsm.State, a *fsm.ForeignAuthority, open *fsm.OpenSession) (warnings []string, err error) {
	claim := a.Provider.GroupsClaim
	if claim == "" {
		return nil, nil
	}
	missing := c.at(claim) == nil
	if c.at("_claim_names/"+claim) != nil || missing && claim == "groups" && c.has("hasgroups", "true") { // Entra ID's two forms of overage
		return nil, errors.New("the provider omitted the groups because there are too many; " +
			"configure it to send only the groups for this application")
	}
	names, unreadable := c.list(claim)
	// Users log in at every feature level, and level 1 cannot end the session when a deny is added.
	if r := s.Requires(fsm.UnknownGroupsLevel, "a login without it"); missing && r.Code != fsm.CodeOK {
		return nil, fmt.Errorf("it lacks the claim %s; %s", claim, r.Message)
	}
	if why := c.misspelt(claim); why != "" {
		warnings = append(warnings, "your session has no groups, because "+why)
	} else if missing {
		warnings = append(warnings, missingGroups(a.Provider))
	}
	if unreadable > 0 {
		const format = "your session omits %d of the values of the claim %s, because they are not names"
		warnings = append(warnings, fmt.Sprintf(format, unreadable, claim))
	}
	omitted := 0
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		err := s.Foreign().CheckGroupName(name)
		if err == nil {
			open.Session.Groups = append(open.Session.Groups, name)
			continue
		}
		if meant := fsm.ShortName("@" + a.Name + "/" + name); denied(s, meant) { // what an administrator gets who pastes that name
			return nil, fmt.Errorf("a deny names %s, and your group %.80q differs from it only in that %w", meant, name, err)
		}
		if omitted++; omitted <= maxWarnings {
			warnings = append(warnings, fmt.Sprintf("your session omits the group %.80q, because %v", name, err))
		}
	}
	if omitted > maxWarnings {
		warnings = append(warnings, fmt.Sprintf("your session omits %d more groups", omitted-maxWarnings))
	}
	if s.FeatureLevel() >= fsm.UnknownGroupsLevel {
		open.Omitted, open.Session.GroupsUnknown = uint32(omitted+unreadable), missing || unreadable > 0 && len(names) == 0
	}
	if open.Session.GroupsUnknown && s.Access().DeniesGroupOf(a.Name) {
		warnings = append(warnings, "because your groups are unknown, the deny rules for all groups of "+a.Name+" apply to you")
	}
	return warnings, nil
}

// missingGroups is the warning for a login without the groups claim. Many providers omit it for a user who is in no group.
func missingGroups(p *fsm.Provider) string {
	flags := "--scope or --userinfo"
	if p.Userinfo {
		flags = "--scope"
	}
	return fmt.Sprintf("your session has no groups, because the provider did not send the claim %s; if you are in a group, "+
		"an administrator must have the provider send it, or pass %s to conclave provider add", p.GroupsClaim, flags)
}

// denied reports whether a deny names a group, in any case.
func denied(s *fsm.State, group fsm.Who) bool {
	return s.Access().DeniesGroupOf(group.Authority()) &&
		slices.ContainsFunc(s.Access().Grants(), func(g *fsm.Grant) bool { return g.Deny && g.Who.Alike(group) })
}
