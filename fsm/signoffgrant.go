package fsm

import (
	"maps"
	"slices"
	"strings"
)

// A grant of ActionSignOff lets a job sign off key versions without further approval, and so decide which versions can be destroyed. The
// approvals for destruction are therefore required once, when the grant is made. The grant records which approvals it got, because a key
// that needs other approvers can come into its scope later.

// These texts tell approvers why they are asked. Requests store them, so they never change.
const (
	whyGivesSignOff = "a holder of sign-off decides alone which versions can be destroyed"
	whyActsAsHolder = "it lets someone act as a holder of sign-off, who decides alone which versions can be destroyed"
)

func (r *Rule) givesSignOff() bool { return !r.Deny && r.Names(ActionSignOff.Deed()) }

// containsKey reports whether a key is in the scope.
func (s Scope) containsKey(k *Key) bool {
	return s == ScopeOfClass(k.Class) || s.Contains(Scope(k.Name))
}

// classesIn returns the sorted names of the classes to which the keys in a scope currently belong.
func (s *State) classesIn(scope Scope) []string {
	if class, named := scope.Class(); named {
		return []string{class}
	}
	found := map[string]bool{}
	s.scanKeys(func(_ KeyName, k *Key) bool {
		if scope.containsKey(k) && !k.Name.Own() {
			found[k.Class] = true
		}
		return true
	})
	return slices.Sorted(maps.Keys(found))
}

// requireSignOffApprovals protects a grant that gives the right to sign off. It requires the second factor and the approvals that are
// needed to destroy the keys in the grant's scope, and returns those approval rules. For any other grant it requires nothing.
func (g *Grant) requireSignOffApprovals(x *execution, why string) ([]Approval, error) {
	if !g.givesSignOff() {
		return nil, nil
	}
	rules := x.state.Approvals().For(ActionDestroy.Deed(), nil)
	for _, name := range x.state.classesIn(g.Scope) {
		class, _ := x.state.Classes().Get(name)
		if err := class.demandFactor(x, ActionDestroy); err != nil {
			return nil, err
		}
		rules = append(rules, x.state.Approvals().For(ActionDestroy.Deed(), &class)...)
	}
	var merged Needs
	for _, rule := range slices.Concat(rules, g.Approved) {
		merged.add("", rule)
	}
	return merged.Rules, x.need(why, merged.Rules...)
}

// requireCredentialApprovals requires the approvals for a command that lets someone act under a name, such as issuing a certificate. The
// function reaches reports whether the command lets them act as a given identity, or as a given group of an external CA or identity
// provider.
//
// Acting as someone who has a grant of sign-off gives the same power as getting that grant, so it needs the same approvals. Deny rules and
// conditions that limit the grant are ignored, because they can stop applying without the consent of those approvers.
func (x *execution) requireCredentialApprovals(isNew bool, reaches func(Who) bool) error {
	if err := x.demandIf(isNew, approveGrant); err != nil || !isNew || x.state.FeatureLevel() < KeptLevel {
		return err
	}
	access := x.state.Access()
	for _, g := range access.naming(func(g *Grant) bool { return g.givesSignOff() && access.hasMatchingHolder(g, reaches) }) {
		if _, err := g.requireSignOffApprovals(x, whyActsAsHolder); err != nil {
			return err
		}
	}
	return nil
}

// signOffGrantsIn returns the grants of sign-off that a command gives to someone. If the command adds members to a group that has such a
// grant, the result has a copy of the grant for each new member, in that member's name.
func (a Access) signOffGrantsIn(command Command) (given []Grant) {
	switch c := command.(type) {
	case ChangeGrants:
		given = slices.DeleteFunc(slices.Clone(c.Add), func(g Grant) bool { return !g.givesSignOff() })
	case ChangeGroup:
		for _, g := range a.naming(func(g *Grant) bool { return g.Who == groupWho(c.Name) && g.givesSignOff() }) {
			for _, m := range c.Add {
				own := *g
				own.Who = m.Who
				given = append(given, own)
			}
		}
	}
	return given
}

// NewSignOffHolders returns, in sorted order, everyone who gets the right to sign off from a command. A group that is defined in the
// cluster is replaced by its members.
func (a Access) NewSignOffHolders(command Command) (holders []Who) {
	for _, g := range a.signOffGrantsIn(command) {
		a.hasMatchingHolder(&g, func(w Who) bool {
			holders = append(holders, w)
			return false // report no match, so that isAboutCertificateOf visits every member
		})
	}
	slices.Sort(holders)
	return slices.Compact(holders)
}

// ValidCredentials returns, for each of the given identities, the certificates and tokens that are valid at the given time.
func (s *State) ValidCredentials(of []Who, at Time) map[Who][]*Certificate {
	all := map[Who][]*Certificate{}
	s.certificates.Scan(func(_ string, c *Certificate) bool {
		if who := WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name)); c.valid(at) && slices.Contains(of, who) {
			all[who] = append(all[who], c)
		}
		return true
	})
	return all
}

// givesSignOffToNewCredential reports whether the command gives the right to sign off to someone whose credential is newer than request r.
// An external CA or identity provider that is newer than r counts too.
//
// The approvers of r did not see that credential. They were not asked when it was issued either, because at that time it could not sign
// off.
func (x *execution) givesSignOffToNewCredential(r *ChangeRequest) bool {
	access := x.state.Access()
	given := access.signOffGrantsIn(x.entry.Command)
	if len(given) == 0 || x.state.FeatureLevel() < KeptLevel {
		return false
	}
	issuedTo := map[Who]bool{}
	for _, c := range x.state.certificates.Values() {
		// A renewal, a login and a child token derive from an existing credential, so they do not count as new.
		derived := c.Origin != "" || c.Role == RoleForeign || (c.Token != nil && c.Token.Parent != "")
		if c.IssuedAt > r.Index && !derived {
			issuedTo[WhoOf(ActorOf(x.state.cluster.ID, c.Role, c.Name))] = true
		}
	}
	isNew := func(w Who) bool {
		authority := x.state.Foreign().Authority(w.Authority())
		return issuedTo[w] || (authority != nil && authority.Since > r.Index)
	}
	return slices.ContainsFunc(given, func(g Grant) bool { return access.hasMatchingHolder(&g, isNew) })
}

// hasMatchingHolder reports whether matches returns true for any holder of a grant. If the grant names a group that is defined in the
// cluster, the holders are the group's members. Otherwise the holder is the name in the grant.
func (a Access) hasMatchingHolder(g *Grant, matches func(Who) bool) bool {
	if !g.Who.IsGroup() || g.Who.Authority() != "" {
		return matches(g.Who)
	}
	group := a.Group(string(g.Who[1:]))
	return group != nil && slices.ContainsFunc(group.Members, func(m Member) bool { return matches(m.Who) })
}

// requireClassMoveApprovals requires the approvals to destroy a key when the key moves into a class on which someone has a grant of
// sign-off. The approvers of that grant did not agree to it for this key. Moving the key back would not undo a sign-off that was made in
// the meantime.
func (x *execution) requireClassMoveApprovals(was, is Class) error {
	grants := x.state.Access().naming(func(g *Grant) bool { return g.givesSignOff() && g.Scope == ScopeOfClass(is.Name) })
	if len(grants) == 0 || x.state.FeatureLevel() < KeptLevel {
		return nil
	}
	approvals := x.state.Approvals()
	rules := slices.Concat(approvals.For(ActionDestroy.Deed(), &was), approvals.For(ActionDestroy.Deed(), &is))
	// Add the reason for approval directly. x.need keeps only the first reason that it is given, and the move may have another reason too.
	if x.probe != nil && len(rules) > 0 {
		why := "a holder of sign-off on class " + is.Name + " could decide alone which of its versions can be destroyed; "
		x.probe.Why = strings.TrimSuffix(why+x.probe.Why, "; ")
	}
	return x.need("", rules...)
}

// UnmetSignOffRules returns the approval rules that a sign-off of key k must still meet under grant g. These are the rules for destroying
// k, without those that were already met when the grant was made.
func (as Approvals) UnmetSignOffRules(g *Grant, k *Key) []Approval {
	return as.unmetDestroyRules(g.Approved, k)
}

func (as Approvals) unmetDestroyRules(approved []Approval, k *Key) []Approval {
	return slices.DeleteFunc(as.For(ActionDestroy.Deed(), as.state.Classes().Record(k.Class)), func(rule Approval) bool {
		return slices.ContainsFunc(approved, func(given Approval) bool { return !given.lower(rule) })
	})
}
