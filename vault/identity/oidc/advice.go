package oidc

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// advice explains why a session lacks the grants that its holder may expect. It is empty once a grant names the identity itself.
func (c claims) advice(s *fsm.State, a *fsm.ForeignAuthority, open fsm.OpenSession, who fsm.Who) []string {
	if len(s.Access().Of(who))+len(s.Access().GroupsOf(who)) > 0 {
		return nil
	}
	p, called := a.Provider, fsm.Who(a.Name+"/"+open.Name)
	settings, job := c.projectSettings()
	first, later := who.FirstHolder()
	switch {
	case job && (p.SubjectClaim == "sub" || p.IdentityClaim == "sub") && !groupHasGrant(s, a, open):
		return []string{fmt.Sprintf("no grant names %s. The claim sub of a CI job differs for each branch, tag and environment; "+
			"to give all of them one identity, add the provider under a new name with: %s", who, settings)}
	case later && first == called:
		return []string{policy.ExplainNameCollision(s, who.Actor(s.ClusterID()))}
	}
	for _, g := range s.Access().Grants() {
		if !g.Deny && g.Who.Alike(who) && s.Access().Identity(g.Who.Actor(s.ClusterID())) == nil {
			return []string{fmt.Sprintf("a grant names %s, and does not apply to you: it must have the provider's spelling, %s", g.Who, who)}
		}
	}
	return nil
}

// projectSettings recognises the token of a CI job, and returns the command that makes its project the identity.
func (c claims) projectSettings() (command string, job bool) {
	switch subject := c.name("sub"); {
	case strings.HasPrefix(subject, "repo:") || c["repository"] != nil && c["ref"] != nil:
		return "conclave provider add --preset github (or --subject-claim repository_id --identity-claim repository)", true
	case strings.HasPrefix(subject, "project_path:") || c["project_path"] != nil && c["ref"] != nil:
		return "conclave provider add --preset gitlab (or --subject-claim project_id --identity-claim project_path)", true
	}
	return "", false
}

func groupHasGrant(s *fsm.State, a *fsm.ForeignAuthority, open fsm.OpenSession) bool {
	for _, group := range open.Session.Groups {
		if len(s.Access().Of(fsm.Who("@"+a.Name+"/"+group))) > 0 {
			return true
		}
	}
	return false
}
