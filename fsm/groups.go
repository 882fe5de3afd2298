package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// Who names an identity or a group in grants, as the label users does:
//
//	bob                 a user
//	administrator/ada   likewise auditor/NAME and custodian/NAME
//	corp/bob            whom the authority or provider corp vouches for
//	@corp/checkout      a group that only corp knows the people of
//	@officers           a Group of the cluster
type Who string

// WhoOf is what grants call an actor.
func WhoOf(a Actor) Who {
	_, role, name := a.parts()
	if Role(role) == RoleUser || Role(role) == RoleForeign || role == "" {
		return Who(name)
	}
	return Who(a[len(a)-len(role)-1-len(name):])
}

func groupWho(name string) Who { return Who("@" + name) }

// ParseWho also accepts user/NAME and foreign/AUTHORITY/NAME, as logs show them.
func ParseWho(text string) (Who, error) {
	w := Who(strings.TrimPrefix(strings.TrimPrefix(text, "user/"), "foreign/"))
	first, name, parted := strings.Cut(strings.TrimPrefix(string(w), "@"), "/")
	if !isName(first, 64) || parted && !IsForeignName(name) || parted && isRole(first) && (w.IsGroup() || !w.hasPlainName()) {
		return "", invalid("%q is not an identity or group: write bob, administrator/ada, @GROUP, or AUTHORITY/NAME or @AUTHORITY/GROUP for "+
			"users of a provider", clip(text))
	}
	return w, nil
}

// isRole reports whether an actor can have a role of this name. So no authority can have it.
func isRole(name string) bool {
	return slices.Contains([]Role{RoleAdministrator, RoleAuditor, RoleUser, RoleCustodian, RoleNode, RoleForeign}, Role(name))
}

// IsGroup reports whether it names a group.
func (w Who) IsGroup() bool { return strings.HasPrefix(string(w), "@") }

// role is empty for a group.
func (w Who) role() Role {
	switch first, _, parted := strings.Cut(string(w), "/"); {
	case w.IsGroup():
		return ""
	case !parted:
		return RoleUser
	case isRole(first):
		return Role(first)
	}
	return RoleForeign
}

// Authority is the name of whoever vouches for it; empty for the cluster's own.
func (w Who) Authority() string {
	if first, _, parted := strings.Cut(strings.TrimPrefix(string(w), "@"), "/"); parted && !isRole(first) {
		return first
	}
	return ""
}

// Actor is the identity in a cluster. A group has none.
func (w Who) Actor(cluster string) Actor {
	role := w.role()
	if role == RoleForeign || role == RoleUser {
		return ActorOf(cluster, role, string(w))
	}
	return ActorOf(cluster, role, strings.TrimPrefix(string(w), string(role)+"/"))
}

// known refuses a name that is nobody's yet: the right would go to whoever gets the name later.
func (w Who) known(s *State) error {
	roster, _ := s.Roster()
	actor := w.Actor(s.cluster.ID)
	switch _, has := s.identities.Get(actor); {
	case w.Authority() != "":
		a := s.Foreign().Authority(w.Authority())
		if a == nil {
			return refuse(CodeNotFound, "no external CA or provider %q is trusted; see conclave client-cert trusted", w.Authority())
		}
		if a.Provider == nil && !w.hasPlainName() {
			return invalid("%q cannot be a client of an external CA: its names have only letters, digits and ._-@:+/|", clip(string(w)))
		}
	case w.IsGroup():
		if s.Access().Group(string(w[1:])) == nil {
			return refuse(CodeNotFound, "there is no group %s; create it with: %s", w,
				suggest.Command("conclave group add %s WHO", w[1:]))
		}
	case w.role() == RoleCustodian:
		if indexOfCustodian(roster.Custodians, CustodianName(actor.Name())) < 0 {
			return refuse(CodeNotFound, "the roster has no custodian %s", actor.Name())
		}
	case !has:
		return refuse(CodeNotFound, "there is no %s %s: "+
			"issue a certificate or a token first (conclave client-cert issue, conclave token create)", actor.Role(), actor.Name())
	}
	return nil
}

// CustodiansGroup is built in: its members are the custodians of the roster in force.
const CustodiansGroup = "custodians"

// Limits of groups.
const (
	MaxGroups  = 1000
	MaxMembers = 256 // of one group
)

// Group is a list of identities. Grants can name it, and approvals.
type Group struct {
	Name     string   `cbor:"1,keyasint,omitempty"`
	Members  []Member `cbor:"2,keyasint,omitempty"` // sorted
	Revision uint64   `cbor:"3,keyasint,omitempty"`
	Absent   []Who    `cbor:"4,keyasint,omitempty"` // joined it in a lost epoch, and not here: a restore gives them the group's later denies as their own
}

// Member of a group.
type Member struct {
	Who Who `cbor:"1,keyasint,omitempty"`
	// Origin is the serial of the certificate that approves for him, itself or as he has renewed it. An administrator can issue one to any name, so the name is not enough.
	// Empty: he approves nothing, unless he is a custodian.
	Origin string `cbor:"2,keyasint,omitempty"`
}

// Group finds one by name; nil if there is none.
func (a Access) Group(name string) *Group {
	g, _ := a.state.groups.Get(name)
	return g
}

// Groups lists them by name.
func (a Access) Groups() []*Group { return a.state.groups.Values() }

// Identity finds somebody who has had a certificate, a token or a session; nil if there is none.
func (a Access) Identity(id Actor) *Identity {
	i, _ := a.state.identities.Get(id)
	return i
}

// Origins lists the certificates that were issued to somebody and are valid, themselves or by a renewal.
func (a Access) Origins(who Who) []string {
	var all []string
	for _, c := range a.state.certificates.Values() {
		if c.Token == nil && c.valid(a.state.now) && WhoOf(ActorOf(a.state.cluster.ID, c.Role, c.Name)) == who {
			all = append(all, c.origin())
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// ChangeGroup adds members to a group and removes others. A group begins with its first member, and ends with its last unless a grant names it.
type ChangeGroup struct {
	Name   string   `cbor:"1,keyasint,omitempty"`
	Add    []Member `cbor:"2,keyasint,omitempty"` // one who is a member gets the new Origin
	Remove []Who    `cbor:"3,keyasint,omitempty"`
	Reason string   `cbor:"4,keyasint,omitempty"`
}

func (c ChangeGroup) urgent() bool      { return len(c.Add) == 0 }
func (c ChangeGroup) grows(*State) bool { return len(c.Add) > 0 }
func (c ChangeGroup) basis(s *State) any {
	return []any{s.Access().Group(c.Name), s.Access().ids(func(g *Grant) bool { return g.Who == groupWho(c.Name) }), s.Approvals().naming(c.Name)}
}

// concerns: whoever changes a group changes every grant that names it.
func (c ChangeGroup) concerns(s *State, r *Resource) {
	signsOff := false
	for _, g := range s.Access().naming(func(g *Grant) bool { return g.Who == groupWho(c.Name) }) {
		signsOff = signsOff || g.givesSignOff()
		r.Scopes, r.Also = append(r.Scopes, cmp.Or(g.Reach, g.Scope)), []Action{ActionGrant}
	}
	if signsOff && len(c.Add) > 0 {
		r.Also = append(r.Also, ActionDestroy)
	}
	slices.Sort(r.Scopes)
	r.Scopes = slices.Compact(r.Scopes)
}

// apply is always a restriction, because a deny may name the group. New approvers are approved by the present ones, or an administrator could appoint his own.
func (c ChangeGroup) apply(x *execution) error {
	next, err := c.changed(x)
	if err != nil {
		return err
	}
	grants := x.state.Access().naming(func(g *Grant) bool { return g.Who == groupWho(c.Name) })
	overseer := slices.ContainsFunc(c.Add, func(m Member) bool { return m.Who.role().oversees() })
	if overseer && !x.alone && x.entry.Actor.Role() != RoleAdministrator {
		return refuse(CodeDenied, "only an administrator can add an administrator or an auditor to a group, because a deny may name the group")
	}
	if deny := x.denied(func(g *Grant) bool { return g.Who == groupWho(c.Name) }); deny != nil && len(c.Remove) > 0 {
		return refuse(CodeDenied, "an administrator's deny (%s) names group %s, so only an administrator can remove a member", deny.ID(), c.Name)
	}
	gives := slices.ContainsFunc(grants, func(g *Grant) bool { return g.Deny && len(c.Remove) > 0 || !g.Deny && len(c.Add) > 0 })
	if err := x.demandIf(gives, approveGrant); err != nil {
		return err
	}
	if len(c.Add) > 0 {
		for _, g := range grants {
			if _, err := g.requireSignOffApprovals(x, whyGivesSignOff); err != nil {
				return err
			}
		}
	}
	for _, rule := range x.state.Approvals().naming(c.Name) {
		if len(c.Add) > 0 {
			err = x.need("group "+c.Name+" approves "+rule.Operation, rule)
		} else if n := x.state.Approvals().capacity(rule, &next, ""); n < min(int(rule.Quorum), x.state.Approvals().Capacity(rule)) && !x.alone {
			err = refuse(CodeConflict, "%s needs %s, and only %d approvers would remain: add one first; "+
				"to stop an approver immediately, revoke their certificate", rule.Operation, rule.Quota(), n)
		}
		if err != nil {
			return err
		}
	}
	if err := x.restrictAll(); err != nil {
		return err
	}
	x.state.access = new(accessIndex)
	if x.state.groups.Set(c.Name, &next); len(next.Members)+len(next.Absent)+len(grants)+len(x.state.Approvals().naming(c.Name)) == 0 {
		x.state.groups.Delete(c.Name)
	}
	for _, who := range c.Remove {
		x.emit(Event{Subject: "group/" + c.Name, From: "member", Reason: c.Reason, Detail: "who=" + Quoted(who)})
	}
	for _, m := range c.Add {
		detail := "who=" + Quoted(m.Who) + " approves_with=" + cmp.Or(m.Origin, "none")
		x.emit(Event{Subject: "group/" + c.Name, To: "member", Reason: c.Reason, Detail: detail})
	}
	x.removeGroupFromPasskeys(&next)
	return nil
}

func (c ChangeGroup) replay(r *restore) Taken {
	c.noteAbsent(r.state)
	var kept []Command
	for _, who := range c.Remove {
		if denies := c.deniesFor(r.state, who); len(denies) > 0 && slices.Contains(r.state.Access().GroupsOf(who), groupWho(c.Name)) {
			kept = append(kept, denies...)
			r.note(string(who) + " keeps the group's denies under their own name, " +
				"because lifting them would add access (conclave grant list)")
		}
	}
	return r.repeat(clusterSubject, append(kept, c.takes(r.state)...)...)
}

// changed returns the group as it will be.
func (c ChangeGroup) changed(x *execution) (Group, error) {
	next := Group{Name: c.Name, Revision: x.index}
	if err := cmp.Or(ValidPersonName(c.Name), ValidReason(c.Reason)); err != nil {
		return next, err
	}
	switch was := x.state.Access().Group(c.Name); {
	case c.Name == CustodiansGroup:
		return next, invalid("group %s is built in: the roster defines its members", c.Name)
	case len(c.Add)+len(c.Remove) == 0 || len(c.Add) > MaxMembers:
		return next, invalid("a group change must name 1 to %d members", MaxMembers)
	case was != nil:
		if next.Members = slices.Clone(was.Members); x.alone {
			next.Absent = was.Absent
		}
	case x.state.groups.Len() >= MaxGroups:
		return next, refuse(CodeLimit, "there are %d groups, which is the limit", MaxGroups)
	}
	for _, who := range c.Remove {
		i := slices.IndexFunc(next.Members, func(m Member) bool { return m.Who == who })
		if i < 0 {
			return next, refuse(CodeNotFound, "group %s has no member %s", c.Name, clip(string(who)))
		}
		next.Members = slices.Delete(next.Members, i, i+1)
	}
	for _, m := range c.Add {
		if err := m.check(x); err != nil {
			return next, err
		}
		if slices.Contains(next.Members, m) {
			return next, refuse(CodeExists, "%s is already in group %s", m.Who, c.Name)
		}
		next.Members = append(slices.DeleteFunc(next.Members, func(have Member) bool { return have.Who == m.Who }), m)
	}
	if len(next.Members) > MaxMembers {
		return next, refuse(CodeLimit, "a group may have at most %d members", MaxMembers)
	}
	slices.SortFunc(next.Members, func(a, b Member) int { return cmp.Compare(a.Who, b.Who) })
	return next, nil
}

func (m Member) check(x *execution) error {
	who, err := ParseWho(string(m.Who))
	switch err = cmp.Or(err, x.checkNamesLevel(who)); {
	case err != nil:
		return err
	case who != m.Who || who.IsGroup():
		return invalid("a member must be a single identity, and %s is not", m.Who)
	case x.alone:
		return nil
	case m.Origin != "" && !slices.Contains(x.state.Access().Origins(who), m.Origin):
		return refuse(CodeNotFound, "%s has no valid certificate that was issued as %s; "+
			"see conclave client-cert list", who, clip(m.Origin))
	}
	return who.known(x.state)
}

// gives reports whether members of the group get a right or approve something.
func (c ChangeGroup) gives(s *State) bool {
	return len(s.Access().naming(func(g *Grant) bool { return g.Who == groupWho(c.Name) && !g.Deny }))+len(s.Approvals().naming(c.Name)) > 0
}

// noteAbsent remembers the new members whom a restore leaves out.
func (c ChangeGroup) noteAbsent(s *State) {
	was := s.Access().Group(c.Name)
	if was == nil || !c.gives(s) {
		return
	}
	next := *was
	next.Absent = slices.DeleteFunc(slices.Clone(was.Absent), func(w Who) bool { return slices.Contains(c.Remove, w) })
	for _, m := range c.Add {
		if m.Who.role() != RoleCustodian && !slices.Contains(next.Absent, m.Who) {
			next.Absent = append(next.Absent, m.Who)
		}
	}
	s.groups.Set(c.Name, &next)
}

// takes is what a restore repeats: removals, and of additions only the denials that came with them.
func (c ChangeGroup) takes(s *State) (parts []Command) {
	if c.gives(s) {
		for _, m := range c.Add {
			parts = append(parts, c.deniesFor(s, m.Who)...)
		}
	} else { // being in it gives nothing, and a later deny may name it
		for _, m := range c.Add {
			parts = append(parts, ChangeGroup{Name: c.Name, Add: []Member{m}, Reason: c.Reason})
		}
	}
	for _, who := range c.Remove {
		parts = append(parts, ChangeGroup{Name: c.Name, Remove: []Who{who}, Reason: c.Reason})
	}
	return parts
}

// deniesFor returns the commands that copy the group's denies to one person.
func (c ChangeGroup) deniesFor(s *State, who Who) (parts []Command) {
	for _, g := range s.Access().naming(func(g *Grant) bool { return g.Deny && g.Who == groupWho(c.Name) && who.role() != RoleCustodian }) {
		own := Grant{Rule: g.Rule, By: g.By, Reach: g.Reach}
		own.Who = who
		parts = append(parts, ChangeGrants{Add: []Grant{own}, Reason: c.Reason})
	}
	return parts
}
