package reconcile

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// access models who may do what before a plan, after it, and at the present step. It orders the steps and describes them. It never
// authorises anything, because the cluster checks each command itself.
type access struct {
	edits    map[fact]*edit
	subjects map[string]*ruleSubject
	people   map[string]*person
	// opaque has the groups of the cluster whose members are unknown. As with a provider's group, membership is then a
	// condition of the rule, which anyone may or may not meet.
	opaque names
	// classesAt has the classes of the keys within each path. nil: not all keys are known, so a path may have keys of any class.
	classesAt map[fsm.Scope]names
	moves     map[string][]move // by the old class, and by the new one
	weeks     map[string]*week
	actions   map[ruleShape]actionSet

	writes  int        // that have succeeded, after each of which a deferred edit may have become safe
	keyLock sync.Mutex // for keys, which are written side by side
}

// fact identifies a rule by its id, a member of a group, a user of a key, or without who the class of a key.
type fact struct{ of, name, who string }

func ruleFact(g *vaultpb.Grant) fact { return fact{of: ofGrant, name: g.GetId()} }

// edit adds or removes one fact.
type edit struct {
	removes  bool
	progress progress
	dropped  bool // the plan keeps the fact after all

	rights []*right // that it adds or removes
	member *person  // who joins or leaves group
	group  *ruleSubject
	copies []*right // of group, which a member who leaves may get as temporary grants
}

type progress int

const (
	notMade   progress = iota
	maybeMade          // its request is open, or its command has an unknown outcome
	made
)

// moment is a state of the cluster.
type moment int

const (
	before moment = iota
	now
	after
)

// holds reports whether the fact is true at a moment, or else returns inDoubt. A fact without an edit always holds.
func (e *edit) holds(at moment, inDoubt bool) bool {
	switch {
	case e == nil || e.dropped:
		return true
	case at == now && e.progress == maybeMade:
		return inDoubt
	}
	return e.removes != (at == after || at == now && e.progress == made)
}

// right is a grant, a deny rule, a name in a key's users, or a credential's role.
type right struct {
	region
	rule    *fsm.Grant
	shape   ruleShape
	limit   actionSet // of the rule's actions
	subject *ruleSubject
	edit    *edit
	move    move // if the right is what a class's rule says about one key that changes its class
}

// move is a key that leaves or enters a class. The edit removes the fact that it has its old class.
type move struct {
	key    string
	edit   *edit
	enters bool
}

func (r *right) holds(at moment, inDoubt bool) bool {
	return r.edit.holds(at, inDoubt) && r.move.edit.holds(at, inDoubt != r.move.enters) != r.move.enters
}

// ruleShape has all that the actions of a rule depend on.
type ruleShape struct {
	actions          string
	deny, everywhere bool
	maker, caller    fsm.Role
}

// ruleSubject is an identity, a group of the cluster, all opaque groups, or all groups of one provider or external CA.
type ruleSubject struct {
	byGroup        map[string]*index // by the provider's group, if any
	shelves        []shelf
	rights, denies []*right
	people         []*person
	samples        []*person // one for each set of people whom the plan treats alike
}

type person struct {
	who   fsm.Who
	role  fsm.Role
	seats []seat // the first is under their own name
}

// seat says that the rules of a subject apply to a person.
type seat struct {
	subject *ruleSubject
	edit    *edit
}

func (a *access) actionsOf(r *right, role fsm.Role) actionSet {
	shape := r.shape
	shape.caller = role
	set, known := a.actions[shape]
	if !known {
		set = actionsWhere(func(d *fsm.Deed) bool { return (shape.everywhere || d.Scoped()) && r.rule.Covers(d, role) })
		a.actions[shape] = set
	}
	return set.and(r.limit)
}

// namedActions leaves out the reading that comes with any grant. Otherwise an unrelated grant on the same path would count as a
// replacement, and delay a removal.
func (a *access) namedActions(r *right, role fsm.Role) actionSet {
	if r.rule.Names(fsm.ReadKey.Deed()) {
		return a.actionsOf(r, role)
	}
	return a.actionsOf(r, role).minus(reading)
}

// near yields those rights of a person that may overlap a region, and that are on the chosen shelves. Each comes with the edit of the
// membership through which they have it.
func (p *person) near(r *region, chosen func(shelf, seat) bool) iter.Seq2[*right, *edit] {
	return func(yield func(*right, *edit) bool) {
		for _, s := range p.seats {
			for _, on := range s.subject.shelves {
				if !chosen(on, s) {
					continue
				}
				for one := range on.index.near(r) {
					if !yield(one, s.edit) {
						return
					}
				}
			}
		}
	}
}

// around is like near for the rights that contain all of a region.
func (p *person) around(r *region) iter.Seq2[*right, *edit] {
	return func(yield func(*right, *edit) bool) {
		groups := append([]string{""}, r.groups...)
		for _, s := range p.seats {
			for _, group := range groups {
				for one := range s.subject.byGroup[group].above(r) {
					if one.contains(r) && !yield(one, s.edit) {
						return
					}
				}
			}
		}
	}
}

// affects yields the rights that an edit adds or removes, with people who have them.
func (e *edit) affects(yield func(*person, *right) bool) {
	if e.member != nil {
		for _, r := range e.group.rights {
			if !yield(e.member, r) {
				return
			}
		}
	}
	for _, r := range e.rights {
		for _, p := range r.subject.samples {
			if !yield(p, r) {
				return
			}
		}
	}
}

// takes reports whether an edit takes access away through one of its rights.
func (e *edit) takes(r *right) bool {
	vanishes := e.removes && (e != r.move.edit || !r.move.enters)
	return vanishes != r.rule.Deny
}

// verdict is the cluster's answer to a call at one moment.
type verdict struct {
	at      moment
	allowed bool
}

// counts resolves any doubt in favour of the verdict, so that search misses no call.
func (v verdict) counts(r *right, membership *edit) bool {
	inDoubt := v.allowed != r.rule.Deny
	return r.holds(v.at, inDoubt) && membership.holds(v.at, inDoubt)
}

var (
	interruption = []verdict{{now, false}, {after, true}, {before, true}}
	overreach    = []verdict{{after, false}, {before, false}, {now, true}}
	loss         = []verdict{{after, false}, {before, true}}
	gain         = []verdict{{before, false}, {after, true}}
)

// search returns those of the actions for which some call of a person within a region may get all the verdicts.
//
// It judges the region by the rights that contain all of it. If a verdict differs there, only a right that covers a part can change
// it, so the search goes on in each such part. That settles the verdict, so the depth is at most the number of verdicts.
func (a *access) search(p *person, in *region, actions actionSet, verdicts []verdict) (found actionSet) {
	for _, v := range verdicts {
		if actions.empty() {
			break
		}
		granted, denied := a.throughout(p, in, v)
		differing := actions.and(granted).minus(denied)
		if v.allowed {
			actions = actions.minus(denied)
			differing = actions.minus(granted)
		}
		if actions = actions.minus(differing); differing.empty() {
			continue
		}
		chosen := p.mayDecide(in, v, differing)
		differing = differing.and(p.actionsOn(chosen))
		for r, membership := range p.near(in, chosen) {
			if differing.minus(found).empty() {
				break
			}
			if !v.counts(r, membership) {
				continue
			}
			if open := differing.minus(found).and(a.actionsOf(r, p.role)); !open.empty() {
				if part := in.intersect(&r.region); a.hasKeys(part) {
					found = found.plus(a.search(p, part, open, verdicts))
				}
			}
		}
	}
	return found.plus(actions)
}

// mayDecide chooses the shelves whose rights may bring about a verdict in a part of a region. A search is for calls whose verdict
// changes over time, and within a grant that always holds, only a change of denies can cause that.
func (p *person) mayDecide(in *region, v verdict, actions actionSet) func(shelf, seat) bool {
	changes := func(on shelf, s seat) bool { return on.edited || s.edit != nil }
	deniesChange := false
	for range p.near(in, func(on shelf, s seat) bool { return on.deny && changes(on, s) }) {
		deniesChange = true
		break
	}
	return func(on shelf, s seat) bool {
		absent := on.added && v.at == before || on.removed && v.at == after || on.actions.and(actions).empty()
		return on.deny != v.allowed && !absent && (on.deny || deniesChange || changes(on, s))
	}
}

func (p *person) actionsOn(chosen func(shelf, seat) bool) (actions actionSet) {
	for _, s := range p.seats {
		for _, on := range s.subject.shelves {
			if chosen(on, s) {
				actions = actions.plus(on.actions)
			}
		}
	}
	return actions
}

func (a *access) throughout(p *person, in *region, v verdict) (granted, denied actionSet) {
	for r, membership := range p.around(in) {
		switch {
		case !v.counts(r, membership):
		case r.rule.Deny:
			denied = denied.plus(a.actionsOf(r, p.role))
		default:
			granted = granted.plus(a.actionsOf(r, p.role))
		}
	}
	return granted, denied
}

// hasKeys is false for a class within a path that has no key of that class.
func (a *access) hasKeys(r *region) bool {
	return r != nil && (r.exact || r.class == "" || r.path == fsm.Everything || a.classesAt == nil || a.classesAt[r.path][r.class])
}

// try counts an edit as made, unless that would interrupt access that exists both before and after the plan, or give access that exists
// at neither time. The caller then makes the edit, and calls settle.
func (a *access) try(e *edit) bool {
	was := e.progress
	e.progress = made
	for p, r := range e.affects {
		actions, harm := a.actionsOf(r, p.role), overreach
		if e.takes(r) {
			actions, harm = a.namedActions(r, p.role), interruption
		}
		if !a.search(p, &r.region, actions, harm).empty() {
			e.progress = was
			return false
		}
	}
	return true
}

// safe is try without its effect.
func (a *access) safe(e *edit) bool {
	defer func(was progress) { e.progress = was }(e.progress)
	return a.try(e)
}

// settle records the outcome of a write. After an error the edits may still have been made, or someone may execute their request.
func (a *access) settle(edits []*edit, err error) {
	if err == nil && len(edits) > 0 {
		a.writes++
		return
	}
	for _, e := range edits {
		e.progress = maybeMade
	}
}

// lost yields the grants that an edit takes from people, with the actions that the file does not give them in another way.
func (a *access) lost(e *edit, visit func(*person, *right, actionSet)) {
	for p, r := range e.affects {
		if r.rule.Deny || !e.takes(r) || !r.holds(before, true) {
			continue
		}
		if actions := a.search(p, &r.region, a.namedActions(r, p.role), loss); !actions.empty() {
			visit(p, r, actions)
		}
	}
}

// excess describes what stays allowed, though the file takes it away, until some edits are made.
func (a *access) excess(edits ...*edit) string {
	var all []string
	say := func(who string, r *right, actions actionSet) {
		if !actions.empty() {
			all = append(all, fmt.Sprintf("%s %s on %s%s", who, actions, r.rule.Scope, r.rule.Conditions()))
		}
	}
	for _, e := range edits {
		ofAll := map[*right]actionSet{}
		a.lost(e, func(p *person, r *right, actions actionSet) {
			switch {
			case e.member != nil:
				say(fsm.Quoted(p.who), r, actions)
			case !r.rule.Who.IsGroup() || r.group() != "":
				say(fsm.Quoted(r.rule.Who), r, actions)
			default:
				if _, known := ofAll[r]; !known {
					ofAll[r] = a.lostByAll(r)
					say(fsm.Quoted(r.rule.Who), r, ofAll[r])
				}
				say("members such as "+fsm.Quoted(p.who), r, actions.minus(ofAll[r]))
			}
		})
	}
	return cmp.Or(someOf(sortedSet(all)), "none")
}

// lostByAll returns the actions of a group's grant that each of its present members loses.
func (a *access) lostByAll(r *right) actionSet {
	actions := allActions
	for _, p := range r.subject.samples {
		if slices.ContainsFunc(p.seats, func(s seat) bool { return s.subject == r.subject && s.edit.holds(before, true) }) {
			actions = a.search(p, &r.region, actions.and(a.namedActions(r, p.role)), loss)
		}
	}
	return actions
}
