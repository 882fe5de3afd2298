package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"
)

// Limits of grants.
const (
	// MaxGrants in force. The last fifth is for administrators, so that no team can keep them from denying something.
	MaxGrants = 50_000
	// MaxGrantChanges are kept for history and rollback. The lifecycle log has all.
	MaxGrantChanges = 10_000
	// DefaultReviewAfter is how long a grant goes without a review if it does not say.
	DefaultReviewAfter = 365 * day

	maxConditions = 16 // networks, and pairs of a context: each decision looks through them
)

// Scope says which keys a grant is about: a path with all keys below it, "class:NAME", or Everything.
type Scope string

// Everything is every key, and the cluster itself.
const Everything Scope = "*"

const classScope = "class:"

// ScopeOfClass is the keys of a class.
func ScopeOfClass(name string) Scope { return Scope(classScope + name) }

// ParseScope also accepts a path that ends in "/" or "/*".
func ParseScope(text string) (Scope, error) {
	s := Scope(strings.TrimSuffix(strings.TrimSuffix(text, "/*"), "/"))
	if class, ok := s.Class(); s == Everything || ok && isDNSLabel(class) || ValidKeyName(string(s)) == nil {
		return s, nil
	}
	return "", invalid("%q is not a valid path: write payments/eu for that key and everything under it, class:NAME, or '*' for everything",
		clip(text))
}

// Class is the class that the scope names, if it does.
func (s Scope) Class() (string, bool) { return strings.CutPrefix(string(s), classScope) }

// Contains reports whether all of inner is in s. Paths are compared by whole parts: pay does not contain payments.
func (s Scope) Contains(inner Scope) bool {
	rest, begins := strings.CutPrefix(string(inner), string(s))
	return s == Everything || begins && (rest == "" || rest[0] == '/')
}

// Overlaps reports whether a key can be in both.
func (s Scope) Overlaps(other Scope) bool {
	_, one := s.Class()
	_, two := other.Class()
	return one != two || s.Contains(other) || other.Contains(s)
}

// Rule is what a grant says. Equal rules are one grant.
type Rule struct {
	Who     Who      `cbor:"1,keyasint,omitempty"`
	Deny    bool     `cbor:"2,keyasint,omitempty"` // it forbids, whatever else allows
	Actions []string `cbor:"3,keyasint,omitempty"` // names of actions and of roles, sorted
	Scope   Scope    `cbor:"4,keyasint,omitempty"`

	// The rule counts only for calls that meet all of these conditions.
	Factor  bool     `cbor:"5,keyasint,omitempty"` // the caller has shown a second factor; a deny counts if he has not
	From    []string `cbor:"6,keyasint,omitempty"` // networks in CIDR notation, sorted
	Hours   string   `cbor:"7,keyasint,omitempty"` // see ParseHours
	Context []Label  `cbor:"8,keyasint,omitempty"` // pairs that a cipher's context has, sorted
}

// Grant is a rule in force, with who answers for it.
type Grant struct {
	Rule        `cbor:"1,keyasint,omitzero"`
	Owner       Who           `cbor:"2,keyasint,omitempty"` // whom to ask about it; empty in a command: whoever makes it
	ReviewAfter time.Duration `cbor:"3,keyasint,omitempty"` // zero in a command: DefaultReviewAfter

	// The cluster sets the rest.
	By         Actor  `cbor:"4,keyasint,omitempty"`
	With       string `cbor:"5,keyasint,omitempty"` // serial of the credential with which it was made
	Index      uint64 `cbor:"6,keyasint,omitempty"`
	At         Time   `cbor:"7,keyasint,omitempty"`
	Reason     string `cbor:"8,keyasint,omitempty"`
	ReviewBy   Time   `cbor:"9,keyasint,omitempty"`  // it goes on after that date, and is listed as overdue
	InReview   bool   `cbor:"10,keyasint,omitempty"` // a review has begun, and nobody has decided yet
	ReviewedBy Actor  `cbor:"11,keyasint,omitempty"`
	ReviewedAt Time   `cbor:"12,keyasint,omitempty"`

	// Reach is of a deny: the widest scope around it that its maker governs; empty: its own. See Yields.
	Reach Scope `cbor:"13,keyasint,omitempty"`

	// Approved are the approvals to destroy that were given for a grant of ActionSignOff. The cluster sets them.
	Approved []Approval `cbor:"14,keyasint,omitempty" level:"5"`
}

// ID names the rule in every cluster and epoch.
func (r Rule) ID() string {
	sum := sha256.Sum256(must(encoding.Marshal(r)))
	return hex.EncodeToString(sum[:8])
}

// String is the command that makes the rule, without the program's name.
func (r Rule) String() string {
	text := "grant "
	if r.Deny {
		text = "deny "
	}
	return text + Quoted(r.Who) + " " + strings.Join(r.Actions, ",") + " " + strings.ReplaceAll(string(r.Scope), "*", "'*'") + r.Conditions()
}

// Conditions are the rule's as flags, each behind a blank.
func (r Rule) Conditions() (text string) {
	if r.Factor {
		text += " --factor"
	}
	for _, network := range r.From {
		text += " --from " + network
	}
	if r.Hours != "" {
		text += " --hours '" + r.Hours + "'"
	}
	for _, pair := range r.Context {
		text += " --context '" + pair.Name + "=" + pair.Value + "'"
	}
	return text
}

// Conditional reports whether the rule depends on more than the state.
func (r *Rule) Conditional() bool {
	return r.Factor || len(r.From) > 0 || r.Hours != "" || len(r.Context) > 0
}

// Names reports whether the rule has the action, by its own name or by a role.
func (r *Rule) Names(d *Deed) bool {
	granted := d.Action.Granted()
	return slices.ContainsFunc(r.Actions, func(name string) bool {
		return Action(name) == granted || Role(name).Has(d) || granted == OpDataKey && Action(name) == OpEncrypt // a large file is encrypted with one
	})
}

// Covers reports whether a grant counts for an action of somebody whom it names. Whoever may do something with a key may also read it.
// No deny keeps an administrator from governing, so the last one cannot be locked out; and only administrators deny administrators and auditors anything.
func (g *Grant) Covers(d *Deed, role Role) bool {
	if role == RoleCustodian || role == RoleNode { // also in a group: their keys are for other things
		return false
	}
	if !g.Deny {
		return g.Names(d) || d.Action == ReadKey && slices.ContainsFunc(g.Actions, func(name string) bool { return Action(name).On() == "key" })
	}
	if role == RoleAdministrator && d.Has(Governs) || role.oversees() && !g.byAdministrator() {
		return false
	}
	if d.Action == ReadKeyUses && g.Names(ReadUses.Deed()) { // it reads a part of the same logs
		return true
	}
	if d.Action == OpExport { // it is every use at once
		for use := range Deeds() {
			if use.Has(Counted) && g.Names(use) {
				return true
			}
		}
	}
	switch d.command.(type) {
	case IssueCA: // an authority of his own would issue whatever he likes
		return g.Names(d) || g.Names(OpIssue.Deed())
	case SetTemplate: // he would copy the template that he is denied. Who is denied all of them can still write them for others
		return g.Names(d) || g.Names(OpIssue.Deed()) && slices.ContainsFunc(g.Context, func(l Label) bool { return l.Name == TemplateContext })
	case SignOff, WithdrawSignOff, CancelRetirement: // a class can destroy what is signed off
		return g.Names(d) || g.Names(ActionDestroy.Deed())
	case StartLockdown:
		return g.Names(d) || g.Names(ActionSuspend.Deed())
	case LiftLockdown:
		return g.Names(d) || g.Names(ActionResume.Deed())
	}
	return g.Names(d)
}

// AnyContext reports whether an action gives what works in every context, so that a deny of one context forbids it.
func (d *Deed) AnyContext() bool {
	return d.Action == OpExport || d.Action == OpIssueCA || d.Action == ActionOf(SetTemplate{})
}

// oversees reports whether a certificate of the role has its rights on everything.
func (r Role) oversees() bool { return r == RoleAdministrator || r == RoleAuditor }

func (g *Grant) byAdministrator() bool { return g.By.Role() == RoleAdministrator }

// Yields reports whether a deny gives way to a grant of an action: a team denies uses of its keys to anybody, and takes nothing from the officers above it,
// who are those of a wider path, or of a class.
func (g *Grant) Yields(d *Deed, to *Grant) bool {
	reach := cmp.Or(g.Reach, g.Scope)
	_, ofClass := reach.Class()
	_, toClass := to.Scope.Class()
	above := !reach.Contains(to.Scope) && (to.Scope.Contains(reach) || toClass && !ofClass)
	return above && !g.byAdministrator() && (RoleOfficer.Has(d) || d.Has(ByName))
}

// denied finds a deny that an administrator has made, and nobody else gets round; nil if there is none, or if an administrator asks.
func (x *execution) denied(match func(*Grant) bool) *Grant {
	if all := x.state.Access().naming(func(g *Grant) bool { return g.Deny && g.byAdministrator() && match(g) }); len(all) > 0 && !x.alone && x.entry.Actor.Role() != RoleAdministrator {
		return all[0]
	}
	return nil
}

// Normal returns the rule in the one form that the state has: "sign" is key.sign, "user/bob" is bob, lists are sorted. ErrInvalid says what is wrong with it.
// Networks and time zones are not read here, because replicas must agree whatever Go they were built with: see policy.CheckRule.
func (r Rule) Normal() (_ Rule, err error) {
	if r.Who, err = ParseWho(string(r.Who)); err != nil {
		return r, err
	}
	if r.Scope, err = ParseScope(string(r.Scope)); err != nil {
		return r, err
	}
	if len(r.Actions) == 0 || len(r.Actions) > len(deeds) {
		return r, invalid("a grant needs actions or roles, such as sign,verify or operator: see conclave actions and conclave roles")
	}
	names := make([]string, len(r.Actions))
	for i, name := range r.Actions {
		if names[i], err = r.action(name); err != nil {
			return r, err
		}
	}
	r.Actions, r.From = slices.Compact(slices.Sorted(slices.Values(names))), slices.Compact(slices.Sorted(slices.Values(r.From)))
	r.Context = sortedLabels(r.Context)
	return r, r.checkConditions()
}

func (r Rule) action(name string) (string, error) {
	if slices.Contains(Roles(), Role(name)) {
		return name, nil
	}
	d, err := ParseAction(name)
	switch {
	case err != nil:
		return "", err
	case !d.Grantable():
		return "", invalid("%s cannot be granted or denied: it is for %s", d.Action, d.Who)
	case !d.Scoped() && r.Scope != Everything:
		return "", invalid("%s applies to the whole cluster, so its path must be '*'", d.Action)
	case d.Action == OpIssue && slices.ContainsFunc(r.Context, func(l Label) bool { return l.Name != TemplateContext }):
		return "", invalid("the context of %s is its template: --context %s=NAME", d.Action, TemplateContext)
	case len(r.Context) > 0 && !slices.Contains([]Action{OpEncrypt, OpDecrypt, OpRewrap, OpDataKey, OpIssue}, d.Action):
		return "", invalid("%s has no context: only encrypt, decrypt, rewrap, datakey and issue have one", d.Action)
	}
	return string(d.Action.Granted()), nil
}

func (r Rule) checkConditions() error {
	if len(r.From) > maxConditions || len(r.Context) > maxConditions {
		return invalid("a grant may have at most %d networks and %[1]d context pairs", maxConditions)
	}
	texts := slices.Clone(r.From)
	for i, pair := range r.Context {
		if pair.Name == "" || i > 0 && pair.Name == r.Context[i-1].Name {
			return invalid("each context pair needs a unique name")
		}
		texts = append(texts, pair.Name, pair.Value)
	}
	for _, text := range texts {
		if err := validText("a condition", text, maxShort); err != nil {
			return err
		}
	}
	if r.Hours == "" {
		return nil
	}
	_, err := ParseHours(r.Hours)
	return err
}

// GrantChange is a line of the history of grants.
type GrantChange struct {
	Number  uint64 `cbor:"1,keyasint,omitempty"` // from 1, without gaps
	Index   uint64 `cbor:"2,keyasint,omitempty"`
	At      Time   `cbor:"3,keyasint,omitempty"`
	By      Actor  `cbor:"4,keyasint,omitempty"`
	Reason  string `cbor:"5,keyasint,omitempty"`
	Removed bool   `cbor:"6,keyasint,omitempty"`
	Grant   Grant  `cbor:"7,keyasint,omitzero"`
}

// Access answers which grants and groups there are. What its methods return must not be modified.
type Access struct{ state *State }

// Access is the table of grants.
func (s *State) Access() Access { return Access{s} }

// Grant finds one by its id; nil if there is none.
func (a Access) Grant(id string) *Grant {
	g, _ := a.state.grants.Get(id)
	return g
}

// Grants lists all by id.
func (a Access) Grants() []*Grant { return a.state.grants.Values() }

// GrantsAfter yields by id those that come after an id.
func (a Access) GrantsAfter(after string) iter.Seq[*Grant] {
	return func(yield func(*Grant) bool) {
		a.state.grants.Ascend(after, func(id string, g *Grant) bool { return id == after || yield(g) })
	}
}

// Changes lists the last MaxGrantChanges, the oldest first.
func (a Access) Changes() []*GrantChange { return a.state.grantChanges.Values() }

// accessIndex finds grants in a few map lookups, however many there are. States share it until a grant or a group changes, and the first reader builds it.
type accessIndex struct {
	once   sync.Once
	grants map[Who]map[Scope][]*Grant
	scopes map[Scope][]*Grant
	groups map[Who][]Who

	denies    map[Who]map[Scope][]*Grant
	spellings map[string][]Who // foreign names that a deny reaches, by their folded form

	groupDenies map[string]map[Scope][]*Grant // by authority: the denies that name one of its groups
}

// index is for published states: commands read the tables themselves.
func (a Access) index() *accessIndex {
	i := a.state.access
	i.once.Do(func() {
		i.grants, i.scopes, i.groups = map[Who]map[Scope][]*Grant{}, map[Scope][]*Grant{}, map[Who][]Who{}
		for _, g := range a.Grants() {
			if i.grants[g.Who] == nil {
				i.grants[g.Who] = map[Scope][]*Grant{}
			}
			i.grants[g.Who][g.Scope] = append(i.grants[g.Who][g.Scope], g)
			i.scopes[g.Scope] = append(i.scopes[g.Scope], g)
		}
		i.indexDenies(a)
		for _, group := range a.Groups() {
			for _, m := range group.Members {
				i.groups[m.Who] = append(i.groups[m.Who], groupWho(group.Name))
			}
		}
	})
	return i
}

// Of are the grants that name somebody directly, by their scopes.
func (a Access) Of(who Who) map[Scope][]*Grant { return a.index().grants[who] }

// On are the grants with just this scope, by id. The caller must not change the list.
func (a Access) On(s Scope) []*Grant { return a.index().scopes[s] }

// GroupsOf are the cluster's own groups that somebody is in.
func (a Access) GroupsOf(who Who) []Who { return a.index().groups[who] }

// naming lists the grants that match. It looks at all, which a change of a group or a class may.
func (a Access) naming(match func(*Grant) bool) []*Grant {
	return slices.DeleteFunc(a.Grants(), func(g *Grant) bool { return !match(g) })
}

// ids are those of the grants that match.
func (a Access) ids(match func(*Grant) bool) (all []string) {
	for _, g := range a.naming(match) {
		all = append(all, g.ID())
	}
	return all
}
