package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/identity/foreign"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Query asks whether somebody may do something.
type Query struct {
	Action string
	Path   string // a key's name, class:NAME or *; empty for what is about the cluster
	As     string // empty: the caller

	// What is not given is as in the caller's own call.
	policy.Call
	Factor  bool
	Context map[string]string
}

// Explanation answers a Query.
type Explanation struct {
	Who     fsm.Who
	Allowed bool
	Reasons []string // for people, the deciding one first
	Needs   []string // beside the right: approvals, a second factor
	Index   uint64
}

// target reads an action and a path.
func target(s *fsm.State, action, path string) (*fsm.Deed, fsm.Resource, error) {
	d, err := fsm.ParseAction(action)
	if err != nil {
		return nil, fsm.Resource{}, invalid(err)
	}
	if !d.Scoped() || d.Who == fsm.Everybody {
		return d, fsm.Resource{}, nil
	}
	scope, err := fsm.ParseScope(path)
	if err != nil {
		return nil, fsm.Resource{}, invalid(err)
	}
	if _, byClass := scope.Class(); byClass || scope == fsm.Everything || d.Action.On() != "key" || string(scope) != path {
		return d, within(scope), nil
	}
	on := s.OfKey(fsm.KeyName(scope))
	if d.Approval == fsm.ActionOf(fsm.CreateKey{}).Deed().Approval {
		on.Key, on.Class = nil, fsm.ClassStandard
	}
	return d, on, nil
}

// Explain says whether somebody may do something, and why. Everybody can ask about himself; about others, who oversees the path.
func (k *Keeper) Explain(ctx context.Context, c policy.Principal, q Query) (Explanation, error) {
	if e, may := k.mayIssue(ctx, c, q); may {
		return e, nil
	}
	s, err := k.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{})
	if err != nil {
		return Explanation{}, err
	}
	return q.answer(s, c)
}

// mayIssue gives an unconditional yes to a caller's own question about issuing from this node's state, as issuing itself would. Vault's
// API asks that before every certificate for which it generates the key.
func (k *Keeper) mayIssue(ctx context.Context, c policy.Principal, q Query) (Explanation, bool) {
	if q.Action != string(fsm.OpIssue) || q.As != "" {
		return Explanation{}, false
	}
	policy.Note(ctx, fsm.ListGrants)
	s, own := k.plane.Local(fsm.KeyName(q.Path))
	if !own || policy.Authorize(s, c, fsm.ListGrants, fsm.Resource{}) != nil {
		return Explanation{}, false
	}
	e, err := q.answer(s, c)
	return e, err == nil && e.Allowed && len(e.Needs) == 0
}

func (q Query) answer(s *fsm.State, c policy.Principal) (Explanation, error) {
	d, on, err := target(s, q.Action, q.Path)
	if err != nil {
		return Explanation{}, err
	}
	on.Context = q.Context
	asked, overseer := c.Asks(s, d, on), oversees(s, c, on)
	if q.As != "" {
		who, err := resolve(s, q.As)
		switch {
		case !overseer:
			return Explanation{}, policy.Authorize(s, c, fsm.ReadGrants, on)
		case err != nil:
			return Explanation{}, invalid(err)
		case who.IsGroup():
			return Explanation{}, invalid(fmt.Errorf("%s is a group: ask about one of its people, or see %s", who,
				suggest.Command("conclave grant list --who %s", who)))
		}
		asked.ID, asked.Groups, asked.Factor = who.Actor(s.ClusterID()), sessionGroups(s, who), false
	} else if !overseer && policy.Authorize(s, c, fsm.ReadKey, on) != nil && !asked.Ask(s, nil).Allowed {
		asked.On.Key = nil // he hears what he would of a key that is not there
	}
	asked.From, asked.At, asked.Factor = cmp.Or(q.From, asked.From), cmp.Or(q.At, asked.At), asked.Factor || q.Factor
	e := explain(s, asked)
	if gone := newCensus(s, c).gone(e.Who); q.As != "" && gone != "" && asked.ID.Role() != fsm.RoleCustodian {
		e.refuse(gone)
	}
	if token := s.CertificateRecord(c.Serial); q.As == "" && c.ByToken() && d.Has(fsm.Admits) {
		e.refuse("a token lets nobody in")
	} else if q.As == "" && c.ByToken() && d.Grantable() && len(token.Token.Terms.Keys) > 0 && !slices.Contains(token.Token.Terms.Keys, string(on.Name)) {
		e.refuse("your token is limited to other keys")
	}
	return e, nil
}

func (e *Explanation) refuse(why string) {
	e.Allowed, e.Needs, e.Reasons = false, nil, slices.Insert(e.Reasons, 0, why)
}

func explain(s *fsm.State, q policy.Question) Explanation {
	e, d := Explanation{Who: fsm.WhoOf(q.ID), Index: s.Applied()}, q.Deed
	if d.Grantable() {
		e.byGrants(s, q)
	} else {
		e.Allowed = policy.ByRole(d, q.ID)
		e.Reasons = []string{fmt.Sprintf("%s is neither granted nor denied: it is for %s", d.Action, d.Who)}
	}
	if q.On.Name.Own() && d.Who != fsm.KeyReaders {
		e.refuse("keys below " + fsm.OwnKeys + " are the cluster's own")
	}
	if !e.Allowed {
		return e
	}
	class := s.Classes().Record(q.On.Class)
	switch k := q.On.Key; {
	case k != nil:
		class = s.Classes().Record(k.Class)
		if k.Kind().Allows(fsm.OpSignTransfer) && d.Action == fsm.OpSign { // the name by which grants know both
			d = k.SigningAction().Deed()
			e.Reasons = append(e.Reasons, "the key is a wallet, and signs only what its rules allow: see conclave wallet check")
		}
		if p := s.Permit(d.Action, k, k.PrimaryVersion(), ""); d.Uses() && !p.Allowed {
			e.refuse(p.Message)
			return e
		}
		if why := s.Distrust(k, new(k.PrimaryVersion())); why != "" && (d.Action == fsm.OpVerify || d.Action == fsm.OpVerifyMAC) {
			e.refuse(why + ", so it verifies only with a reason")
			return e
		}
	case q.On.Name != "" && class == nil:
		e.Reasons = append(e.Reasons, "there is no key "+string(q.On.Name)+" yet")
	}
	if d.Action == fsm.ActionSignOff && e.Allowed {
		e.Reasons = append(e.Reasons, "it needs only those approvals to destroy that were not given for the grant")
		return e
	}
	for _, rule := range s.Approvals().For(d, class) {
		e.Needs = append(e.Needs, "approval by "+rule.Quota())
	}
	if class != nil && class.NeedsFactor(d) && !q.Factor {
		e.Needs = append(e.Needs, "a second factor")
	}
	return e
}

func (e *Explanation) byGrants(s *fsm.State, q policy.Question) {
	if q.Deed.Action != fsm.ActionSignOff { // that question is about the named right, which spares the approvals to destroy
		q.Deed = q.RequiredRight(s)
	}
	var denies, allows, missed []string
	answer := q.Ask(s, func(g *fsm.Grant, misses string) {
		switch text := fmt.Sprintf("%s (%s)", g.ID(), g.Rule); {
		case misses != "":
			missed = append(missed, text+" does not count: "+misses)
		case g.Deny:
			denies = append(denies, "denied by "+text+q.ExplainUnknownGroups(g))
		default:
			allows = append(allows, "allowed by "+text)
		}
	})
	if answer.Through != "" {
		allows = append(allows, "allowed by the "+answer.Through)
	}
	if len(allows) == 0 {
		missed = append(missed, fmt.Sprintf("no role, label or grant gives %s %s here", e.Who, q.Deed.Action.Granted()))
		if q.Deed.Action == fsm.ActionSignOff {
			missed = append(missed, "the right and the approvals to destroy also allow a sign-off: ask about destroy")
		}
	}
	for _, g := range s.Access().Grants() { // said of every key that he may not see, so it tells nothing
		if class, byClass := g.Scope.Class(); byClass && len(allows) == 0 && q.On.Key == nil && !g.Deny && g.Covers(q.Deed, q.ID.Role()) && names(s, g, e.Who, q.Groups) {
			missed = append(missed, fmt.Sprintf("%s (%s) counts only for keys of class %s, under its conditions", g.ID(), g.Rule, class))
		}
	}
	slices.Sort(denies)
	slices.Sort(allows)
	e.Allowed, e.Reasons = answer.Allowed, slices.Concat(denies, allows, missed)
}

// knownGroups are those that the cluster can know of somebody who does not call now: what his provider said last, or what follows from his name by his authority's rule.
func knownGroups(s *fsm.State, who fsm.Who) policy.Names {
	a := s.Foreign().Authority(who.Authority())
	if a == nil || who.IsGroup() {
		return ""
	}
	if a.Provider == nil {
		return policy.NamesOf(foreign.GroupsOf(*a, strings.TrimPrefix(string(who), a.Name+"/")))
	}
	switch known := s.Access().Identity(who.Actor(s.ClusterID())); {
	case known == nil:
		return ""
	case known.GroupsUnknown:
		return policy.UnknownGroups
	default:
		return policy.NamesOf(known.Groups)
	}
}

// sessionGroups is knownGroups, but also sees a missing claim in a login below fsm.ScopedDenyLevel, which only the session
// records. It reads all credentials, which is too slow for a listing.
func sessionGroups(s *fsm.State, who fsm.Who) policy.Names {
	groups := knownGroups(s, who)
	sessions := s.CredentialsOf(who.Actor(s.ClusterID()), s.Time())
	byAge := func(a, b *fsm.Certificate) int { return cmp.Compare(a.IssuedAt, b.IssuedAt) }
	if groups == "" && len(sessions) > 0 && slices.MaxFunc(sessions, byAge).Session().GroupsUnknown {
		return policy.UnknownGroups
	}
	return groups
}

// UsesOf are the grants by which somebody may use a key.
func UsesOf(s *fsm.State, who fsm.Who, k *fsm.Key) []*fsm.Grant {
	groups := knownGroups(s, who)
	return slices.DeleteFunc(s.Access().Grants(), func(g *fsm.Grant) bool {
		if g.Deny || !names(s, g, who, groups) || !(search{on: fsm.Resource{Name: k.Name, Key: k}}).covers(g) {
			return true
		}
		for d := range fsm.Deeds() {
			if d.Uses() && g.Names(d) {
				return false
			}
		}
		return true
	})
}

// Holder is somebody who has a right, or is denied it.
type Holder struct {
	Who     fsm.Who // a group where only its authority knows the people
	Through string  // a role, the label, or the id of a grant
	// May is "yes", "no" or, where conditions or unknown groups decide, "sometimes".
	May string
	Why string // of anything but yes
	// Orphaned reports that nobody can call by the name.
	Orphaned bool
	Rules    []string // the ids of the grant in Through, and of the deny rules in Why
	Group    fsm.Who  // set if the grant is to a group of which Who is a member
}

// WhoCan lists everybody whom a role, a label or a grant gives an action on a path. What is about more than one key includes the grants for parts of it.
func (k *Keeper) WhoCan(ctx context.Context, c policy.Principal, action, path string) (all []Holder, index uint64, err error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ListGrants, fsm.Resource{})
	if err != nil {
		return nil, 0, err
	}
	d, on, err := target(s, action, path)
	switch {
	case err != nil:
		return nil, 0, err
	case !oversees(s, c, on):
		return nil, 0, policy.Authorize(s, c, fsm.ReadGrants, on)
	case !d.Grantable() && d.Who != fsm.Administrators:
		return nil, 0, invalid(fmt.Errorf("%s is neither granted nor denied: it is for %s", d.Action, d.Who))
	case on.Name.Own() && d.Who != fsm.KeyReaders:
		return nil, s.Applied(), nil
	case on.Name != "" && on.Key == nil && on.Class == "": // a path
		on = within(fsm.Scope(on.Name))
	}
	search := search{census: newCensus(s, c), deed: d, on: on}
	for _, g := range search.touching() {
		if g.Deny {
			search.denies = append(search.denies, g)
		} else {
			search.grants = append(search.grants, g)
		}
	}
	all = search.holders(ctx)
	slices.SortFunc(all, func(a, b Holder) int { return cmp.Or(cmp.Compare(a.Who, b.Who), cmp.Compare(a.Through, b.Through)) })
	same := func(a, b Holder) bool { return a.Who == b.Who && a.Through == b.Through && a.Why == b.Why }
	return slices.CompactFunc(all, same), s.Applied(), ctx.Err()
}

// search finds who has one action on one path.
type search struct {
	census
	deed           *fsm.Deed
	on             fsm.Resource
	grants, denies []*fsm.Grant // that touch it
}

// touching are the grants and denies about any of what is asked for. Those of one key are looked up, because an access review asks about each.
func (f search) touching() []*fsm.Grant {
	access, k := f.state.Access(), f.on.Key
	if k == nil || len(f.on.Scopes) > 0 {
		return slices.DeleteFunc(access.Grants(), func(g *fsm.Grant) bool { return !f.touches(g) })
	}
	all := slices.Concat(access.On(fsm.Everything), access.On(fsm.ScopeOfClass(k.Class)))
	for name, end := string(k.Name), len(k.Name); end > 0; end = strings.LastIndexByte(name[:end], '/') {
		all = append(all, access.On(fsm.Scope(name[:end]))...)
	}
	return all
}

// covers reports whether a grant is about all that is asked for, touches whether about any of it.
func (f search) covers(g *fsm.Grant) bool {
	if len(f.on.Scopes) > 0 {
		return g.Scope.Contains(f.on.Scopes[0])
	}
	class := f.on.Class
	if f.on.Key != nil {
		class = f.on.Key.Class
	}
	return g.Scope.Contains(fsm.Scope(f.on.Name)) || g.Scope == fsm.ScopeOfClass(class)
}

func (f search) touches(g *fsm.Grant) bool {
	return f.covers(g) || len(f.on.Scopes) > 0 && g.Scope.Overlaps(f.on.Scopes[0])
}

func (f search) holders(ctx context.Context) (all []Holder) {
	for who := range f.valid {
		if role := who.Actor("").Role(); role == fsm.RoleAdministrator || role == fsm.RoleAuditor && role.Has(f.deed) {
			all = append(all, f.holder(who, "role "+string(role), nil))
		}
	}
	if fsm.RoleUser.Has(f.deed) {
		all = append(all, f.labelled(ctx)...)
	}
	if f.deed.Action == fsm.ReadKey {
		all = append(all, f.approvers()...)
	}
	for _, g := range f.grants {
		if !f.deed.Grantable() || !g.Covers(f.deed, "") {
			continue
		}
		group := f.state.Access().Group(strings.TrimPrefix(string(g.Who), "@"))
		if !g.Who.IsGroup() || group == nil {
			all = append(all, f.holder(g.Who, "grant "+g.ID(), g))
			continue
		}
		for _, m := range group.Members {
			all = append(all, f.holder(m.Who, "grant "+g.ID()+" to "+string(g.Who), g))
		}
	}
	return all
}

// labelled are those whom the label users names: of the key, or of any key of the path.
func (f search) labelled(ctx context.Context) (all []Holder) {
	const through = "label " + fsm.UsersLabel
	if f.on.Key != nil {
		for _, user := range f.on.Key.Users() {
			all = append(all, f.holder(fsm.Who(user), through, nil))
		}
	}
	if len(f.on.Scopes) == 0 {
		return all
	}
	scope, prefix, seen := f.on.Scopes[0], "", map[string]bool{}
	if fsm.ValidKeyName(string(scope)) == nil {
		prefix = string(scope)
	}
	const page = 1000
	for keys := f.state.Keys(prefix, "", page); len(keys) > 0 && ctx.Err() == nil; keys = f.state.Keys(prefix, keys[len(keys)-1].Name, page) {
		for _, k := range keys {
			for _, user := range k.Users() {
				if !seen[user] && (scope.Contains(fsm.Scope(k.Name)) || scope == fsm.ScopeOfClass(k.Class)) {
					seen[user] = true
					all = append(all, f.holder(fsm.Who(user), through, &fsm.Grant{Rule: fsm.Rule{Scope: fsm.Scope(k.Name)}}))
				}
			}
		}
	}
	return all
}

// approvers are those of the wallet, or of any wallet of the path.
func (f search) approvers() (all []Holder) {
	wallets := f.state.Wallets()
	if f.on.Key != nil {
		for _, who := range wallets.Approvers(f.on.Key.Name) {
			all = append(all, f.holder(who, policy.ThroughWallet, nil))
		}
	}
	if len(f.on.Scopes) == 0 {
		return all
	}
	scope, seen := f.on.Scopes[0], map[fsm.Who]bool{}
	for w := range wallets.All("") {
		if !scope.Contains(fsm.Scope(w.Key)) && scope != fsm.ScopeOfClass(f.state.KeyRecord(w.Key).Class) {
			continue
		}
		for _, who := range wallets.Approvers(w.Key) {
			if !seen[who] {
				seen[who] = true
				all = append(all, f.holder(who, policy.ThroughWallet, &fsm.Grant{Rule: fsm.Rule{Scope: fsm.Scope(w.Key)}}))
			}
		}
	}
	return all
}

// holder judges one way to the right. by is the grant, or the key whose label it is; nil: it is about all that is asked for.
func (f search) holder(who fsm.Who, through string, by *fsm.Grant) Holder {
	h := Holder{Who: who, Through: through, May: "yes"}
	if by != nil && by.Who != "" {
		h.Rules = []string{by.ID()}
		if by.Who != who {
			h.Group = by.Who
		}
	}
	var limits []string
	if by != nil && !f.covers(by) && by.Who == "" {
		limits = append(limits, "only keys that name them, such as "+string(by.Scope))
	} else if by != nil && !f.covers(by) {
		limits = append(limits, "only "+string(by.Scope))
	}
	if by != nil && by.Conditional() {
		rule := by.Rule
		if f.deed.Action == fsm.ReadKey { // who may use a key in some context may see it
			rule.Context = nil
		}
		if rule.Conditional() {
			limits = append(limits, strings.TrimSpace(rule.Conditions()))
		}
	}
	if gone := f.gone(who); gone != "" {
		h.May = "no"
		h.Why = gone
		h.Orphaned = true
		return h
	}
	groups := knownGroups(f.state, who)
	var denies []string
	for _, deny := range f.denies {
		his := names(f.state, deny, who, groups) || policy.IsDeniedForUnknownGroups(deny, who, groups)
		rule := deny.Rule
		if f.deed.AnyContext() {
			rule.Context = nil
		}
		switch {
		case !f.deed.Grantable() || !deny.Covers(f.deed, who.Actor("").Role()) || by != nil && deny.Yields(f.deed, by):
		case his && f.covers(deny) && !rule.Conditional():
			h.May = "no"
			h.Why = "deny " + deny.ID()
			h.Rules = append(h.Rules, deny.ID())
			return h
		case his, who.IsGroup() && deny.Who.Authority() == who.Authority():
			limits = append(limits, "but for deny "+deny.ID())
			denies = append(denies, deny.ID())
		}
	}
	if len(limits) > 0 {
		h.May = "sometimes"
	}
	if who.IsGroup() {
		limits = append(limits, fmt.Sprintf("group %s: only %s knows its people", strings.TrimPrefix(string(who), "@"+who.Authority()+"/"), who.Authority()))
	}
	h.Rules = append(h.Rules, denies...)
	h.Why = strings.Join(limits, "; ")
	return h
}
