package fsm

import (
	"cmp"
	"slices"
	"strings"
)

// ChangeGrants removes grants and adds others, all or none.
type ChangeGrants struct {
	Remove []Rule  `cbor:"1,keyasint,omitempty"`
	Add    []Grant `cbor:"2,keyasint,omitempty"` // rule, owner and review period
	Reason string  `cbor:"3,keyasint,omitempty"`
}

func grantSubject(id string) string { return "grant/" + id }

func (c ChangeGrants) concerns(s *State, r *Resource) {
	for _, rule := range c.Remove {
		r.Scopes = append(r.Scopes, rule.Scope)
		if g := s.Access().Grant(rule.ID()); g != nil && g.Reach != "" { // nobody removes a deny from above
			r.Scopes = append(r.Scopes, g.Reach)
		}
	}
	for _, g := range c.Add {
		if g.givesSignOff() {
			r.Also = []Action{ActionDestroy}
		}
		if r.Scopes = append(r.Scopes, g.Scope); g.Reach != "" {
			r.Scopes = append(r.Scopes, g.Reach)
		}
	}
}

// narrowing is the part of the change that takes rights away; gives reports whether there is another part.
func (c ChangeGrants) narrowing() (part ChangeGrants, gives bool) {
	part = ChangeGrants{
		Remove: slices.DeleteFunc(slices.Clone(c.Remove), func(r Rule) bool { return r.Deny }),
		Add:    slices.DeleteFunc(slices.Clone(c.Add), func(g Grant) bool { return !g.Deny }), Reason: c.Reason,
	}
	return part, len(part.Remove) < len(c.Remove) || len(part.Add) < len(c.Add)
}

func (c ChangeGrants) urgent() bool { _, gives := c.narrowing(); return !gives }
func (c ChangeGrants) grows(*State) bool {
	return slices.ContainsFunc(c.Add, func(g Grant) bool { return !g.Deny })
}

// basis: a grant that was removed and made again is another one, and so is a class that has other keys.
func (c ChangeGrants) basis(s *State) any {
	var made []uint64
	for _, r := range c.Remove {
		made = append(made, s.Access().Grant(r.ID()).Index)
	}
	if slices.ContainsFunc(s.Concerned(c).Scopes, func(scope Scope) bool { _, byClass := scope.Class(); return byClass }) {
		made = append(made, s.cluster.Moved)
	}
	return made
}

// apply is a restriction if it narrows anything. Narrowing needs no approval: whoever sees the fire must not look for a second person first.
func (c ChangeGrants) apply(x *execution) error {
	if err := c.check(x); err != nil {
		return err
	}
	narrowing, gives := c.narrowing()
	if err := x.demandIf(gives, approveGrant); err != nil {
		return err
	}
	approved := make([][]Approval, len(c.Add))
	for i, asked := range c.Add {
		var err error
		if approved[i], err = (&Grant{Rule: asked.Rule}).requireSignOffApprovals(x, whyGivesSignOff); err != nil {
			return err
		}
	}
	if len(narrowing.Remove)+len(narrowing.Add) == 0 {
		x.gives()
	} else if err := x.restrictAll(); err != nil {
		return err
	}
	for _, r := range c.Remove {
		x.state.Access().Grant(r.ID()).remove(x, c.Reason, "")
	}
	for i, asked := range c.Add {
		if lower := x.state.Access().Grant(asked.ID()); lower != nil {
			lower.remove(x, c.Reason, " (it is made anew)")
		}
		g := Grant{
			Rule: asked.Rule, Reach: asked.Reach, Owner: cmp.Or(asked.Owner, WhoOf(x.entry.Actor)), ReviewAfter: cmp.Or(asked.ReviewAfter, DefaultReviewAfter),
			By: x.entry.Actor, With: x.entry.Credential.Serial, Index: x.index, At: x.state.now, Reason: c.Reason,
			Approved: approved[i],
		}
		if x.alone { // a member's copy of his group's deny is as strong as that
			g.By = cmp.Or(asked.By, g.By)
		}
		g.ReviewBy = g.At.Add(g.ReviewAfter)
		x.state.grants.Set(g.ID(), &g)
		g.changed(x, false, c.Reason)
		x.emit(Event{Subject: grantSubject(g.ID()), SubjectID: g.ID(), To: "in force", Reason: c.Reason, Detail: g.String()})
	}
	return nil
}

// replay removes the grants and adds the denies, one by one. A deny of a group also reaches the members that the restore left out.
func (c ChangeGrants) replay(r *restore) Taken {
	narrowing, _ := c.narrowing()
	var parts []Command
	for _, rule := range narrowing.Remove {
		parts = append(parts, ChangeGrants{Remove: []Rule{rule}, Reason: c.Reason})
	}
	for _, g := range narrowing.Add {
		parts = append(parts, ChangeGrants{Add: []Grant{g}, Reason: c.Reason})
		if group := r.state.Access().Group(strings.TrimPrefix(string(g.Who), "@")); group != nil && g.Who.IsGroup() {
			for _, g.Who = range group.Absent {
				parts = append(parts, ChangeGrants{Add: []Grant{g}, Reason: c.Reason})
			}
		}
	}
	return r.repeat(clusterSubject, parts...)
}

func (g *Grant) remove(x *execution, reason, detail string) {
	x.state.grants.Delete(g.ID())
	g.changed(x, true, reason)
	x.emit(Event{Subject: grantSubject(g.ID()), SubjectID: g.ID(), From: "in force", To: "removed", Reason: reason, Detail: g.String() + detail})
}

func (g *Grant) changed(x *execution, removed bool, reason string) {
	x.state.access = new(accessIndex)
	history := x.state.grantChanges
	oldest, _, _ := history.Min()
	next := max(oldest, 1) + uint64(history.Len())
	history.Set(next, &GrantChange{Number: next, Index: x.index, At: x.state.now, By: x.entry.Actor, Reason: reason, Removed: removed, Grant: *g})
	if history.Len() > MaxGrantChanges {
		history.PopMin()
	}
}

func (c ChangeGrants) check(x *execution) error {
	if len(c.Remove)+len(c.Add) == 0 {
		return invalid("no grant is given")
	}
	administrator := x.entry.Actor.Role() == RoleAdministrator
	seen := map[string]bool{}
	for _, r := range c.Remove {
		g := x.state.Access().Grant(r.ID())
		switch {
		case g == nil || seen[r.ID()]:
			return refuse(CodeNotFound, "there is no grant %s; see conclave grant list", r.ID())
		case g.Deny && g.byAdministrator() && !administrator:
			return refuse(CodeDenied, "deny %s was created by an administrator, so only an administrator can remove it", r.ID())
		}
		seen[r.ID()] = true
	}
	for _, g := range c.Add {
		if err := g.check(x); err != nil {
			return err
		}
		had := x.state.Access().Grant(g.ID())
		if had != nil && had.Deny && (administrator && !had.byAdministrator() || !had.byAdministrator() && !cmp.Or(had.Reach, had.Scope).Contains(cmp.Or(g.Reach, g.Scope))) {
			had = nil // it becomes that of who stands higher
		}
		if had != nil && !seen[g.ID()] || seen["+"+g.ID()] {
			return refuse(CodeExists, "this rule already exists as %s: %s", g.ID(), g.Rule)
		}
		seen["+"+g.ID()] = true
	}
	limit := MaxGrants
	if !administrator {
		limit -= MaxGrants / 5
	}
	if n := x.state.grants.Len(); len(c.Add) > len(c.Remove) && n+len(c.Add)-len(c.Remove) > limit {
		return refuse(CodeLimit, "there are %d grants, and the limit is %d: use groups, and remove unused grants (conclave grant list "+
			"--unused 90d)", n, limit)
	}
	return ValidReason(c.Reason)
}

func (g Grant) check(x *execution) error {
	normal, err := g.Normal()
	if err == nil {
		err = cmp.Or(x.checkNamesLevel(normal.Who), x.state.admitsActions(normal.Actions))
	}
	switch {
	case err != nil:
		return err
	case normal.ID() != g.ID():
		return invalid("the rule is not in its normal form, which is: %s", normal)
	case g.ReviewAfter != 0 && (g.ReviewAfter < MinPeriod || g.ReviewAfter > MaxPeriod):
		return invalid("the review interval of a grant must be %s to 100 years, not %s", MinPeriod, g.ReviewAfter)
	case g.Who.role() == RoleCustodian || g.Who.role() == RoleNode || g.Who == groupWho(CustodiansGroup):
		return invalid("custodians hold shares and approve, but cannot use keys: " +
			"issue a certificate to the same person (conclave client-cert issue)")
	case KeyName(g.Scope + "/").Own():
		return invalid("keys under %s are internal to the cluster, and only its nodes can use and change them", OwnKeys)
	case g.Reach != "" && (!g.Deny || !g.Reach.Contains(g.Scope)):
		return invalid("only a deny can have a reach, and the reach must contain its path")
	case x.alone: // a restore repeats a deny also for somebody who came after the backup
		return nil
	}
	if g.Deny && g.Who.role().oversees() && x.entry.Actor.Role() != RoleAdministrator {
		return refuse(CodeDenied, "only an administrator can deny an action to an administrator or an auditor")
	}
	if g.Deny && g.Who.role() == RoleAdministrator {
		for d := range Deeds() {
			if d.Has(Governs) && g.Names(d) {
				return refuse(CodeDenied, "an administrator cannot be denied %s, so that the last one cannot be locked out: "+
					"name other actions, or revoke the role (conclave client-cert revoke)", d.Action)
			}
		}
	}
	if class, ok := g.Scope.Class(); ok {
		if _, err := x.state.Classes().known(class); err != nil {
			return err
		}
	}
	if owner, err := ParseWho(string(g.Owner)); g.Owner != "" {
		if err := cmp.Or(err, x.checkNamesLevel(owner)); err != nil {
			return err
		}
	}
	return g.Who.known(x.state)
}
