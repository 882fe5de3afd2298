package policy

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // every node must know the zones of grants, also in an empty container

	"github.com/conclave-vault/conclave/fsm"
)

// Call is what conditions of grants look at.
type Call struct {
	From netip.Addr `json:"from,omitzero"` // the zero address is in no network that allows, and in every one that denies
	At   fsm.Time   `json:"at,omitempty"`  // zero: the log's time
}

// Question is whether the grants let an identity do something. It needs no credential, so it can be asked about anybody, and about any time.
type Question struct {
	ID     fsm.Actor
	Groups Names // that his authority vouches for, or UnknownGroups
	Call
	Factor bool // he has shown a second one
	Deed   *fsm.Deed
	On     fsm.Resource

	holder *holder // nil: it is looked up for each answer
}

// holder is what an answer needs to know about an identity in one state, whichever existing key the question concerns.
type holder struct {
	role   fsm.Role
	grants []*fsm.Grant
}

// lookUpHolder prepares a question that is asked about many keys of one state. It does nothing for an identity with so many grants that
// looking them up by each key's name is faster.
func (q *Question) lookUpHolder(s *fsm.State) {
	const most = 16
	h := &holder{role: q.ID.Role()}
	q.his(s, func(grants map[fsm.Scope][]*fsm.Grant) {
		for _, some := range grants {
			if len(h.grants) > most {
				return
			}
			h.grants = append(h.grants, some...)
		}
	})
	if len(h.grants) <= most {
		q.holder = h
	}
}

// includes reports whether a key lies in a scope.
func includes(scope fsm.Scope, k *fsm.Key) bool {
	class, byClass := scope.Class()
	return byClass && class == k.Class || scope.Contains(fsm.Scope(k.Name))
}

func (q *Question) role() fsm.Role {
	if q.holder != nil {
		return q.holder.role
	}
	return q.ID.Role()
}

// Answer is what the grants say.
type Answer struct {
	Allowed bool
	// Through is what allows it unless it is denied: a role, the key's label, or ThroughWallet. Empty: none of these.
	Through string
	// Conditional: the answer may be another for the next call, under the same state.
	Conditional bool

	denied      *fsm.Grant // by a path, so naming it says nothing about which keys there are
	forbidden   bool       // by any deny
	wantsFactor bool       // nothing else is missing
}

// Ask answers from the role of the identity, the key's label users, and the grants. Seen, unless it is nil, gets each grant for this identity, action and key,
// with the condition that it misses; empty: it counts.
func (q Question) Ask(s *fsm.State, seen func(g *fsm.Grant, misses string)) Answer {
	if q.At.IsZero() {
		q.At = s.Time()
	}
	var a Answer
	role := q.role()
	switch {
	case role != fsm.RoleUser && role.Has(q.Deed):
		a.Through = "role " + string(role)
	case (role == fsm.RoleUser || role == fsm.RoleForeign) && q.On.Key != nil && fsm.RoleUser.Has(q.Deed) && slices.ContainsFunc(q.On.Key.Users(), q.is):
		a.Through = "label " + fsm.UsersLabel
	case q.On.Key != nil && forApprovers(q.Deed, q.On.Key) && slices.Contains(s.Wallets().Approvers(q.On.Key.Name), fsm.WhoOf(q.ID)):
		a.Through = ThroughWallet
	}
	allowed, denied := a.Through != "", false
	q.grants(s, func(g *fsm.Grant) {
		if !g.Covers(q.Deed, role) {
			return
		}
		a.Conditional = a.Conditional || g.Conditional()
		misses := q.misses(g)
		if misses == "" && g.Deny && q.outranks(s, g) {
			misses = "it is a team's, and the right comes from above that team"
		}
		if seen != nil {
			seen(g, misses)
		}
		_, byClass := g.Scope.Class()
		switch {
		case misses != "":
			a.wantsFactor = a.wantsFactor || misses == missesFactor && !g.Deny
		case !g.Deny:
			allowed = true
		case byClass:
			denied = true
		default:
			denied, a.denied = true, g
		}
	})
	a.Allowed, a.wantsFactor, a.forbidden = allowed && !denied, a.wantsFactor && !denied, denied
	return a
}

// ThroughWallet is the Answer.Through of an approver who reads their wallet.
const ThroughWallet = "rules of the wallet, as an approver"

// forApprovers reports whether a key has approvers who may do something without a grant. They cannot judge a transfer without the
// wallet's rules, limits and history.
func forApprovers(d *fsm.Deed, k *fsm.Key) bool {
	return k.Wallet != "" && d.Action == fsm.ReadKey && k.Kind().Allows(fsm.OpSignTransfer)
}

// outranks reports whether the identity has a grant to which a deny gives way.
func (q Question) outranks(s *fsm.State, deny *fsm.Grant) (does bool) {
	q.grants(s, func(g *fsm.Grant) {
		does = does || !g.Deny && deny.Yields(q.Deed, g) && g.Covers(q.Deed, q.ID.Role()) && q.misses(g) == ""
	})
	return does
}

// is reports whether a name in the label users is the identity, or a group of his.
func (q Question) is(user string) bool {
	me := fsm.WhoOf(q.ID)
	if group, grouped := strings.CutPrefix(user, "@"+me.Authority()+"/"); grouped {
		return q.Groups != UnknownGroups && q.Groups.Has(group)
	}
	return fsm.Who(user) == me
}

// grants visits those that name the identity or a group of his, and reach what the question is about.
func (q *Question) grants(s *fsm.State, visit func(*fsm.Grant)) {
	if q.holder != nil {
		for _, g := range q.holder.grants {
			if includes(g.Scope, q.On.Key) {
				visit(g)
			}
		}
		return
	}
	q.his(s, func(grants map[fsm.Scope][]*fsm.Grant) { q.reaching(grants, visit) })
}

// his visits the grants of the identity, and of each of his groups.
func (q Question) his(s *fsm.State, visit func(map[fsm.Scope][]*fsm.Grant)) {
	access, me := s.Access(), fsm.WhoOf(q.ID)
	visit(access.Of(me))
	access.DeniesAlike(me, visit)
	for _, group := range access.GroupsOf(me) {
		visit(access.Of(group))
	}
	if q.Groups == UnknownGroups {
		visit(access.GroupDenies(me.Authority()))
	} else if q.Groups != "" {
		prefix := "@" + me.Authority() + "/"
		for group := range strings.SplitSeq(string(q.Groups), "\n") {
			visit(access.Of(fsm.Who(prefix + group)))
			access.DeniesAlike(fsm.Who(prefix+group), visit)
		}
	}
}

// maxSieved scopes are tried one by one in less time than a decision takes.
const maxSieved = 64

// Sieve is for whoever goes through all keys. It is false of a key to which nothing can give p the action, in a tenth of the time of Authorize. True promises nothing.
func Sieve(s *fsm.State, p Principal, a fsm.Action) func(*fsm.Key) bool {
	var scopes []fsm.Scope
	p.Asks(s, a.Deed(), fsm.Resource{}).his(s, func(grants map[fsm.Scope][]*fsm.Grant) { scopes = slices.AppendSeq(scopes, maps.Keys(grants)) })
	if role := p.ID.Role(); role != fsm.RoleUser && role != fsm.RoleForeign || role != fsm.RoleUser && role.Has(a.Deed()) || len(scopes) > maxSieved {
		return func(*fsm.Key) bool { return true }
	}
	me := fsm.WhoOf(p.ID)
	groups, deed := "@"+me.Authority()+"/", a.Deed()
	return func(k *fsm.Key) bool {
		for _, scope := range scopes {
			if includes(scope, k) {
				return true
			}
		}
		return forApprovers(deed, k) || slices.ContainsFunc(k.Labels, func(l fsm.Label) bool {
			return l.Name == fsm.UsersLabel && (strings.Contains(l.Value, string(me)) || strings.Contains(l.Value, groups))
		})
	}
}

// reaching takes one lookup for each part of the key's name, however many grants there are.
func (q *Question) reaching(grants map[fsm.Scope][]*fsm.Grant, visit func(*fsm.Grant)) {
	if len(grants) == 0 {
		return
	}
	if len(q.On.Scopes) > 0 && q.Deed.Scoped() { // who is denied a part of a path does not govern the whole
		for scope, all := range grants {
			for _, g := range all {
				if scope.Contains(q.On.Scopes[0]) || g.Deny && scope.Overlaps(q.On.Scopes[0]) {
					visit(g)
				}
			}
		}
		return
	}
	at := func(scope fsm.Scope) {
		for _, g := range grants[scope] {
			visit(g)
		}
	}
	at(fsm.Everything)
	name, class := q.On.Name, q.On.Class
	if k := q.On.Key; k != nil {
		name, class = k.Name, k.Class
	}
	if !q.Deed.Scoped() || name == "" || strings.HasPrefix(string(name), "class:") { // which is no key's name
		return
	}
	for end := len(name); end > 0; end = strings.LastIndexByte(string(name[:end]), '/') {
		at(fsm.Scope(name[:end]))
	}
	if q.On.Folder { // a deny of a class applies when each key is checked
		return
	}
	if class != "" {
		at(fsm.ScopeOfClass(class))
		return
	}
	for scope, all := range grants { // a key that is not there is denied as one of any class would be, or the answer would tell the two apart
		if _, byClass := scope.Class(); byClass {
			for _, g := range all {
				if g.Deny {
					visit(g)
				}
			}
		}
	}
}

// Conditions that a call can miss.
const (
	missesContext = "the context is another one"
	missesFactor  = "it needs a second factor"
)

// misses is the condition of a grant that the call does not meet; the factor comes last. What cannot be judged never allows, and always denies.
func (q *Question) misses(g *fsm.Grant) string {
	if len(g.From) > 0 && !slices.ContainsFunc(g.From, func(network string) bool {
		p, err := netip.ParsePrefix(network)
		return p.Contains(q.From) || g.Deny && (err != nil || !q.From.IsValid())
	}) {
		return "the call comes from another network"
	}
	if g.Hours != "" {
		hours, _ := fsm.ParseHours(g.Hours) // the state machine has read them
		if zone, err := location(hours.Zone); err != nil && !g.Deny || err == nil && !hours.Has(q.At.Time().In(zone)) {
			return "it is outside the hours"
		}
	}
	// Who may use a key in some context may see it. Who is denied a use in some context may not export it, nor certify an authority with it.
	anyContext := !g.Deny && q.Deed.Action == fsm.ReadKey || g.Deny && (q.Deed.AnyContext() || q.On.EveryContext)
	for _, pair := range g.Context {
		if value, given := q.On.Context[pair.Name]; (!given || value != pair.Value) && !anyContext {
			return missesContext
		}
	}
	switch {
	case g.Factor && g.Deny && q.Factor:
		return "a second factor was shown"
	case g.Factor && !g.Deny && !q.Factor:
		return missesFactor
	}
	return ""
}

// zones remembers the time zones that were found: there are some six hundred.
var zones sync.Map

func location(name string) (*time.Location, error) {
	if zone, known := zones.Load(name); known {
		return zone.(*time.Location), nil
	}
	if name == "Local" {
		return nil, fmt.Errorf("the zone %s can differ between nodes", name)
	}
	zone, err := time.LoadLocation(name)
	if err == nil {
		zones.Store(name, zone)
	}
	return zone, err
}

// CheckRule is what the state machine leaves to the node that is called: the networks and the time zone of a normal rule are some.
func CheckRule(r fsm.Rule) error {
	for _, network := range r.From {
		if err := CheckNetwork(network); err != nil {
			return err
		}
	}
	if hours, err := fsm.ParseHours(r.Hours); err == nil {
		if _, err := location(hours.Zone); err != nil {
			return fmt.Errorf("%.60q is not a time zone; write one like UTC or Europe/Berlin", hours.Zone)
		}
	}
	return nil
}

// CheckNetwork accepts CIDR notation without bits of a host.
func CheckNetwork(network string) error {
	if p, err := netip.ParsePrefix(network); err != nil || p != p.Masked() || p.Addr().Is4In6() {
		return fmt.Errorf("%.60q is not a network; write 10.1.0.0/16, or 10.1.2.3/32 for one machine", network)
	}
	return nil
}
