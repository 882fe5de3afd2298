package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// movingClass stands for the class of a key that changes it. No rule names it: such a key has its own copies of both classes' rules.
const movingClass = "?"

// opaqueGroups is the subject that has the rules of all opaque groups. No group can have this name.
const opaqueGroups = "@"

func newAccess() *access {
	return &access{
		edits: map[fact]*edit{}, subjects: map[string]*ruleSubject{}, people: map[string]*person{}, moves: map[string][]move{},
		weeks: map[string]*week{}, actions: map[ruleShape]actionSet{}, opaque: names{},
	}
}

func (a *access) planAddition(f fact) { a.edits[f] = &edit{} }
func (a *access) planRemoval(f fact)  { a.edits[f] = &edit{removes: true} }

// folded ignores the case of a provider's names, as restrictions do.
func folded(who fsm.Who) string {
	if who.Authority() == "" {
		return string(who)
	}
	return strings.ToLower(strings.ToUpper(string(who)))
}

func (a *access) subjectNamed(name string) *ruleSubject {
	if a.subjects[name] == nil {
		a.subjects[name] = &ruleSubject{byGroup: map[string]*index{}}
	}
	return a.subjects[name]
}

func (a *access) groupsOf(authority string) *ruleSubject {
	return a.subjectNamed("@" + authority + "/")
}

func (a *access) person(who fsm.Who) *person {
	if p := a.people[folded(who)]; p != nil {
		return p
	}
	p := &person{who: who, role: who.Actor("cluster").Role()}
	a.people[folded(who)] = p
	p.sit(a.subjectNamed(folded(who)), nil)
	p.seats[0].subject.samples = []*person{p}
	if len(a.opaque) > 0 {
		p.sit(a.subjectNamed(opaqueGroups), nil)
	}
	if authority := who.Authority(); authority != "" {
		p.sit(a.groupsOf(authority), nil)
	} else if p.role == fsm.RoleAdministrator || p.role == fsm.RoleAuditor {
		a.addRule(&fsm.Grant{Rule: fsm.Rule{Who: who, Actions: []string{string(p.role)}, Scope: fsm.Everything}}, nil)
	}
	return p
}

func (p *person) sit(s *ruleSubject, e *edit) {
	p.seats, s.people = append(p.seats, seat{s, e}), append(s.people, p)
	if e != nil {
		e.member, e.group = p, s
	}
}

func (a *access) rightOf(g *fsm.Grant, e *edit) right {
	r := right{
		rule: g, edit: e, limit: allActions,
		shape:  ruleShape{actions: strings.Join(g.Actions, ","), deny: g.Deny, everywhere: g.Scope == fsm.Everything, maker: g.By.Role()},
		region: region{path: g.Scope, context: g.Context, withFactor: g.Factor && !g.Deny, withoutFactor: g.Factor && g.Deny},
	}
	if class, is := g.Scope.Class(); is {
		r.path, r.class = fsm.Everything, class
	}
	for _, text := range g.From {
		if network, err := netip.ParsePrefix(text); err == nil {
			r.from = append(r.from, network)
		}
	}
	if g.Hours != "" {
		if a.weeks[g.Hours] == nil {
			a.weeks[g.Hours] = weekOf(g.Hours)
		}
		r.hours = []*week{a.weeks[g.Hours]}
	}
	switch authority := g.Who.Authority(); {
	case !g.Who.IsGroup():
		r.subject = a.person(g.Who).seats[0].subject
	case a.opaque[string(g.Who)]:
		a.person("*") // stands for the people whom no rule names
		r.subject = a.subjectNamed(opaqueGroups)
		r.groups = []string{string(g.Who)}
	case authority == "":
		r.subject = a.subjectNamed(string(g.Who))
	default:
		a.person(fsm.Who(authority + "/*")) // stands for the people whom no rule names
		r.subject, r.groups = a.groupsOf(authority), []string{folded(g.Who)}
	}
	return r
}

func (a *access) addRule(g *fsm.Grant, e *edit) {
	forms := []right{a.rightOf(g, e)}
	if g.Deny && len(g.Context) > 0 { // it also denies what would work in every context
		wide := forms[0]
		wide.context, wide.limit = nil, anyContext
		forms = append(forms, wide)
	}
	for _, r := range forms {
		a.register(&r)
		for _, m := range a.moves[r.class] {
			one := r
			one.path, one.exact, one.class, one.move = fsm.Scope(m.key), true, movingClass, m
			a.register(&one)
		}
	}
}

func (a *access) register(r *right) {
	s := r.subject
	s.file(r, a.actionsOf(r, fsm.RoleUser))
	if s.rights = append(s.rights, r); r.rule.Deny {
		s.denies = append(s.denies, r)
	}
	for _, e := range []*edit{r.edit, r.move.edit} {
		if e != nil {
			e.rights = append(e.rights, r)
		}
	}
}

// keyRegion has all calls of one key.
func (a *access) keyRegion(name, class string) *region {
	if a.edits[fact{of: ofKey, name: name}] != nil {
		class = movingClass
	}
	return &region{path: fsm.Scope(name), exact: true, class: class}
}

func (a *access) addKey(name string, k keyFacts) {
	key := a.keyRegion(name, k.class)
	for _, user := range k.users {
		rule := fsm.Rule{Who: fsm.Who(user), Actions: []string{string(fsm.RoleUser)}, Scope: key.path}
		if rule.Who.IsGroup() && rule.Who.Authority() == "" { // the label cannot name a group of the cluster
			continue
		}
		r := a.rightOf(&fsm.Grant{Rule: rule}, a.edits[fact{ofKey, name, user}])
		r.exact, r.class = true, key.class
		a.register(&r)
	}
	if a.classesAt == nil {
		return
	}
	for path := range pathsAround(key.path) {
		if a.classesAt[path] == nil {
			a.classesAt[path] = names{}
		}
		a.classesAt[path][key.class] = true
	}
}

// chooseSamples spares a large group from being checked once for each member.
func (a *access) chooseSamples() {
	likeness := map[*person]string{}
	for _, p := range a.people {
		text := []byte(p.role)
		for _, s := range p.seats {
			if len(s.subject.rights) > 0 {
				text = fmt.Appendf(text, " %p %p", s.subject, s.edit)
			}
		}
		likeness[p] = string(text)
	}
	for _, s := range a.subjects {
		seen := names{}
		s.samples = slices.DeleteFunc(slices.Clone(s.people), func(p *person) bool { return seen.add(likeness[p]) != nil })
	}
}

// planKeyEdits registers the changes of classes and users, and returns the keys that the plan writes, with their old and new users.
func (p *Plan) planKeyEdits() map[string]keyFacts {
	a, written := p.access, map[string]keyFacts{}
	for _, s := range p.keys.Steps {
		have := cmp.Or(s.have, &Spec{Class: s.want.Class})
		if differs(have.Class, s.want.Class) {
			f := fact{of: ofKey, name: s.Name}
			a.planRemoval(f)
			s.removals = append(s.removals, a.edits[f])
			a.moves[*have.Class] = append(a.moves[*have.Class], move{key: s.Name, edit: a.edits[f]})
			a.moves[*s.want.Class] = append(a.moves[*s.want.Class], move{key: s.Name, edit: a.edits[f], enters: true})
		}
		gained, lost := s.userChanges(s.want)
		for _, user := range gained {
			a.planAddition(fact{ofKey, s.Name, user})
		}
		for _, user := range lost {
			a.planRemoval(fact{ofKey, s.Name, user})
			s.removals = append(s.removals, a.edits[fact{ofKey, s.Name, user}])
		}
		written[s.Name] = keyFacts{class: *have.Class, users: slices.Concat(have.Users, gained)}
	}
	return written
}

// changesOnlyKeys reports whether the plan leaves the rest of the policy as it is. Call it once the edits of rules and groups are known.
func (p *Plan) changesOnlyKeys() bool {
	return len(p.shown()) == 0 && every(slices.Collect(maps.Keys(p.access.edits)), func(f fact) bool { return f.of == ofKey })
}

// modelAccess fills the model, once the edits of rules and groups are known. It has only what the caller may read.
func (p *Plan) modelAccess(ctx context.Context, fresh []*vaultpb.Grant) error {
	a, keys := p.access, p.planKeyEdits()
	ofKeysAlone := p.changesOnlyKeys()
	if len(a.edits) == 0 || ofKeysAlone && every(p.keys.Steps, func(s *step) bool { return len(s.removals) == 0 }) {
		return nil
	}
	rules, errRules := p.has.rules()
	groups, errGroups := p.knownGroups(ctx, rules, fresh)
	caller, errCaller := p.has.caller()
	if err := cmp.Or(p.has.tolerate(errRules, "the grants and deny rules"), errGroups, errCaller); err != nil {
		return err
	}
	for _, g := range slices.Concat(rules, fresh) {
		maker := cmp.Or(fsm.Actor(g.GetMadeBy()), caller.applier())
		madeAt := fsm.TimeOf(g.GetMadeAt().AsTime())
		a.addRule(&fsm.Grant{Rule: ruleOf(g), By: maker, At: madeAt}, a.edits[ruleFact(g)])
	}
	seated := map[fact]bool{}
	for _, g := range slices.Concat(groups, p.want.groups) {
		for _, member := range g.Members {
			if f := (fact{ofGroup, g.Name, memberName(member)}); !seated[f] {
				seated[f] = true
				a.person(fsm.Who(f.who)).sit(a.subjectNamed("@"+g.Name), a.edits[f])
			}
		}
	}
	if !ofKeysAlone { // otherwise only the keys that are written matter, which saves listing all the others
		all, err := p.has.keys()
		if err := p.has.tolerate(err, "the keys that the file omits"); err != nil {
			return err
		}
		for name, k := range all {
			if _, written := keys[name]; !written {
				keys[name] = k
			}
		}
		if err == nil && p.has.seesKeys(fsm.Everything) {
			a.classesAt = map[fsm.Scope]names{}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(keys)) {
		a.addKey(name, keys[name])
	}
	p.keyFacts = keys
	a.chooseSamples()
	return nil
}
