package fsm

import (
	"maps"
	"slices"
	"strings"
)

// A grant of ActionSignOff lets a job sign off without asking anyone, so the approvals to destroy are given once, for the grant.
// The grant records them, because a key with other approvers can come into its scope later.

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

// classesIn returns the sorted names of the classes that a scope's keys have now.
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

// demandForSignOff asks for the second factor and the approvals that destroying the keys in the grant's scope
// would need, and returns those approvals. A grant that does not give sign-off needs neither.
func (g *Grant) demandForSignOff(x *execution, why string) ([]Approval, error) {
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

// demandForCredential asks for the approvals of a command that lets its caller, or a third party, act under a name. reaches
// reports whether the command lets them act as a given identity, or as a group of an external authority. Acting as a holder of
// sign-off gives the same power as getting their grant, so it needs the same approvals. Denies and conditions are ignored,
// because they can stop applying without the consent of those approvers.
func (x *execution) demandForCredential(isNew bool, reaches func(Who) bool) error {
	if err := x.demandIf(isNew, approveGrant); err != nil || !isNew || x.state.FeatureLevel() < KeptLevel {
		return err
	}
	access := x.state.Access()
	for _, g := range access.naming(func(g *Grant) bool { return g.givesSignOff() && access.heldBy(g, reaches) }) {
		if _, err := g.demandForSignOff(x, whyActsAsHolder); err != nil {
			return err
		}
	}
	return nil
}

// signOffGivenBy returns the grants of sign-off that a command adds. A group's grant is returned in the name of each new member.
func (a Access) signOffGivenBy(command Command) (given []Grant) {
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

// NewSignOffHolders returns everyone to whom a command gives sign-off, in order. A group of the cluster stands for its members.
func (a Access) NewSignOffHolders(command Command) (holders []Who) {
	for _, g := range a.signOffGivenBy(command) {
		a.heldBy(&g, func(w Who) bool {
			holders = append(holders, w)
			return false // so that it visits every member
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

// givesSignOffToNewCredential reports whether the command gives sign-off to someone whose credential or authority is newer than the request
// r. The approvers did not see that credential. They were not asked when it was issued either, because it could not yet sign off.
func (x *execution) givesSignOffToNewCredential(r *ChangeRequest) bool {
	access := x.state.Access()
	given := access.signOffGivenBy(x.entry.Command)
	if len(given) == 0 || x.state.FeatureLevel() < KeptLevel {
		return false
	}
	issuedTo := map[Who]bool{}
	for _, c := range x.state.certificates.Values() {
		derived := c.Origin != "" || c.Role == RoleForeign || (c.Token != nil && c.Token.Parent != "") // a renewal, login or child token
		if c.IssuedAt > r.Index && !derived {
			issuedTo[WhoOf(ActorOf(x.state.cluster.ID, c.Role, c.Name))] = true
		}
	}
	isNew := func(w Who) bool {
		authority := x.state.Foreign().Authority(w.Authority())
		return issuedTo[w] || (authority != nil && authority.Since > r.Index)
	}
	return slices.ContainsFunc(given, func(g Grant) bool { return access.heldBy(&g, isNew) })
}

// heldBy reports whether a grant names someone who matches, directly or through a group of the cluster.
func (a Access) heldBy(g *Grant, matches func(Who) bool) bool {
	if !g.Who.IsGroup() || g.Who.Authority() != "" {
		return matches(g.Who)
	}
	group := a.Group(string(g.Who[1:]))
	return group != nil && slices.ContainsFunc(group.Members, func(m Member) bool { return matches(m.Who) })
}

// demandForMoveUnderSignOff asks for the approvals to destroy a key that moves into a class with a grant of
// sign-off. The approvers of that grant saw other keys, and a sign-off would remain even if the key moved back.
func (x *execution) demandForMoveUnderSignOff(was, is Class) error {
	grants := x.state.Access().naming(func(g *Grant) bool { return g.givesSignOff() && g.Scope == ScopeOfClass(is.Name) })
	if len(grants) == 0 || x.state.FeatureLevel() < KeptLevel {
		return nil
	}
	approvals := x.state.Approvals()
	rules := slices.Concat(approvals.For(ActionDestroy.Deed(), &was), approvals.For(ActionDestroy.Deed(), &is))
	if x.probe != nil && len(rules) > 0 { // need keeps only the first reason, and the move may have another
		why := "a holder of sign-off on class " + is.Name + " could decide alone which of its versions can be destroyed; "
		x.probe.Why = strings.TrimSuffix(why+x.probe.Why, "; ")
	}
	return x.need("", rules...)
}

// NotGivenForGrant returns the approvals to destroy a key that were not given for a grant of sign-off.
func (as Approvals) NotGivenForGrant(g *Grant, k *Key) []Approval {
	return slices.DeleteFunc(as.For(ActionDestroy.Deed(), as.state.Classes().Record(k.Class)), func(rule Approval) bool {
		return slices.ContainsFunc(g.Approved, func(given Approval) bool { return !given.lower(rule) })
	})
}
