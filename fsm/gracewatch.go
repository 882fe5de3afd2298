package fsm

import (
	"slices"
	"strings"
)

// formerSubject is something that a holder of a grace may still decrypt with or for, by an older state, whatever the present one says: a class, a key, an identity, or a
// group of his. Without it a key could be moved out of its class and then suspended, and the suspension would wait for nobody. There is one record for each name at most.
type formerSubject struct {
	Subject string `cbor:"1,keyasint,omitempty"`
	Index   uint64 `cbor:"2,keyasint,omitempty"` // it is forgotten when every holder has this
}

const whoPrefix, siblingPrefix = "who/", "sibling/"

// covered are the subjects of the classes that allow a grace in a state, of the identities that they name, of the groups that these are in, and of the authorities whose denials reach them.
func (gs Graces) covered() map[string]bool {
	all := map[string]bool{}
	for _, c := range gs.state.classes.Values() {
		for _, w := range c.DecryptWithoutQuorumFor {
			all[classSubject(c.Name)], all[whoPrefix+string(w)] = true, true
			if a := gs.state.Foreign().Authority(w.Authority()); a != nil {
				for _, sibling := range append(gs.state.Foreign().siblings(a), a) {
					all[siblingPrefix+sibling.Name] = true
				}
			}
		}
	}
	people := gs.named()
	named := func(m Member) bool {
		_, former := gs.state.former.Get(whoPrefix + string(m.Who))
		return former || all[whoPrefix+string(m.Who)] ||
			slices.ContainsFunc(people, func(who Who) bool { return gs.state.cluster.reaches(m.Who, who) })
	}
	for _, group := range gs.state.groups.Values() {
		if slices.ContainsFunc(group.Members, named) {
			all[whoPrefix+string(groupWho(group.Name))] = true
		}
	}
	return all
}

// forget drops the former subjects that no holder can have in its state any more, and returns the keys among them.
func (gs Graces) forget(floor uint64) (keys []KeyName) {
	for _, f := range gs.state.former.Values() {
		if f.Index > floor {
			continue
		}
		gs.state.former.Delete(f.Subject)
		if name, isKey := cutKey(f.Subject); isKey {
			keys = append(keys, name)
		}
	}
	return keys
}

// graceWatch finds out whether an entry could change the answer to a decryption under a grace. It compares what such a decision reads, before and after, and knows
// no command. It errs towards waiting.
type graceWatch struct {
	before  *State
	covered map[string]bool // in before
}

// watchGraces begins before a command; nil if nobody has a grace, or the entry is only a node's report.
func (x *execution) watchGraces() *graceWatch {
	if x.state.graces.Len() == 0 || x.deed.Has(Reported) && !x.deed.Has(Restricts) {
		return nil
	}
	return &graceWatch{before: x.state.copy(), covered: x.state.Graces().covered()}
}

// finish comes after a command that succeeded, and holds its barrier if that is needed.
func (w *graceWatch) finish(x *execution) {
	if w == nil {
		return
	}
	s := x.state
	now := s.Graces().covered()
	for subject := range w.covered {
		if !now[subject] {
			s.former.Set(subject, &formerSubject{subject, x.index})
		}
	}
	b, opened := deref(s.barriers.Get(x.index))
	if !opened || b.Mild {
		w.again(x)
		return
	}
	held := heldBarrier{PendingBarrier: b, Node: w.stopped(x)}
	if name, isKey := cutKey(b.Subject); isKey { // such an entry changes that key; the report of a theft may also end logins
		if k := w.before.KeyRecord(name); !w.hasKey(k) && !(b.Wide && w.logins(s, k)) {
			return
		}
		s.former.Set(b.Subject, &formerSubject{b.Subject, x.index})
	} else if w.cluster(s) || w.classes(s) || w.identities(s) || w.grants(s) {
		held.Node = ""
	} else if held.Node == "" || len(s.Graces().holding(&held)) == 0 {
		return
	}
	if s.held.Set(x.index, &held); s.held.Len() > MaxBarriers { // to refuse would leave a key in use
		s.cluster.HeldForgotten, _, _ = s.held.PopMin()
	}
}

// again has whoever repeats the change of a class, which then takes nothing away, wait for the first one.
func (w *graceWatch) again(x *execution) {
	if !x.deed.Has(Restricts) || x.deed.Has(Reported) || x.result.Barrier != 0 || len(x.events) == 0 {
		return
	}
	x.state.held.Scan(func(index uint64, b *heldBarrier) bool {
		if b.Subject == x.events[0].Subject {
			x.result.Barrier = index
		}
		return true
	})
}

// stopped is the node that the entry drains or removes, if any. It also marks the graces of nodes that leave.
func (w *graceWatch) stopped(x *execution) (id NodeID) {
	for _, g := range x.state.Graces().All() {
		n, member := x.state.Node(g.Node)
		if g.Gone != 0 || member && n.DrainedAt != x.index && n.RemovedAt != x.index {
			continue
		}
		id = g.Node
		if next := *g; !member || n.RemovedAt != 0 {
			if next.Gone = x.index; x.alone { // its last renewals may be among the entries that are lost
				next.Left, next.Revision, next.At = max(g.Left, GraceWait(g.Length)), x.index, x.state.now
			}
			x.state.graces.Set(graceID(g.Node, g.Boot), &next)
		}
	}
	return id
}

// has reports whether some holder's state may cover a subject.
func (w *graceWatch) has(subject string) bool {
	_, former := w.before.former.Get(subject)
	return former || w.covered[subject]
}

func (w *graceWatch) hasKey(k *Key) bool {
	return k != nil && (w.has(classSubject(k.Class)) || w.has(keySubject(k.Name)))
}

// former lists the names of the former subjects of one kind.
func (gs Graces) former(prefix string) (names []string) {
	gs.state.former.Ascend(prefix, func(subject string, _ *formerSubject) bool {
		name, is := strings.CutPrefix(subject, prefix)
		if is {
			names = append(names, name)
		}
		return is
	})
	return names
}

// anyKey reports whether a covered key matches whose name begins with prefix.
func (w *graceWatch) anyKey(prefix string, match func(*Key) bool) (found bool) {
	w.before.scanKeysFrom(KeyName(prefix), func(name KeyName, k *Key) bool {
		found = match(k) && w.hasKey(k)
		return !found && strings.HasPrefix(string(name), prefix)
	})
	return found || w.anyFormerKey(match)
}

// anyFormerKey looks at destroyed keys, too.
func (w *graceWatch) anyFormerKey(match func(*Key) bool) bool {
	names := w.before.Graces().former(keySubject(""))
	return slices.ContainsFunc(names, func(name string) bool { return match(w.before.KeyRecord(KeyName(name))) })
}

// hasClass: a key that has left a covered class goes by the rules of its new one.
func (w *graceWatch) hasClass(name string) bool {
	return w.has(classSubject(name)) || w.anyFormerKey(func(k *Key) bool { return k.Class == name })
}

func (w *graceWatch) cluster(s *State) bool {
	was, is := &w.before.cluster, &s.cluster
	return was.SealedAt != is.SealedAt || was.Epoch != is.Epoch || was.Hold != is.Hold ||
		slices.ContainsFunc(is.Lockdowns, func(l Lockdown) bool {
			return l.Index == s.applied && w.anyKey("", func(k *Key) bool { return is.locks(l.Selector, k) })
		})
}

func (w *graceWatch) classes(s *State) bool {
	return differs(w.before.classes, s.classes, func(c *Class) bool { return w.hasClass(c.Name) })
}

// named are the covered identities.
func (gs Graces) named() []Who {
	var all []Who
	for _, c := range gs.state.classes.Values() {
		all = append(all, c.DecryptWithoutQuorumFor...)
	}
	for _, name := range gs.former(whoPrefix) {
		all = append(all, Who(name))
	}
	return slices.DeleteFunc(all, Who.IsGroup)
}

// identities compares all by which they are known: certificates and tokens, second factors, groups, and foreign authorities.
func (w *graceWatch) identities(s *State) bool {
	named := w.before.Graces().named()
	is := func(a Actor) bool { return slices.Contains(named, WhoOf(a)) }
	moved := func(g *Group) bool {
		return slices.ContainsFunc(named, func(who Who) bool { return w.before.Access().in(g.Name, who) != s.Access().in(g.Name, who) })
	}
	return differs(w.before.certificates, s.certificates, func(c *Certificate) bool { return is(ActorOf(s.cluster.ID, c.Role, c.Name)) }) ||
		differs(w.before.factors, s.factors, func(f *Factor) bool { return is(f.Holder) }) ||
		differs(w.before.groups, s.groups, moved) ||
		differs(w.before.foreign, s.foreign, func(a *ForeignAuthority) bool { return w.deniesSerial(s, a) }) ||
		slices.ContainsFunc(named, func(who Who) bool { return w.vouching(s, who) })
}

// logins reports whether the theft of a key may shut a covered identity out. Its twins decrypt as before. Nobody here knows the chain of a company's client.
func (w *graceWatch) logins(s *State, k *Key) bool {
	pairs := k.pairs()
	if len(pairs) == 0 {
		return false
	}
	named := w.before.Graces().named()
	return slices.ContainsFunc(named, func(who Who) bool { return who.Authority() != "" }) ||
		slices.ContainsFunc(s.certificates.Values(), func(c *Certificate) bool {
			return c.restsOn(func(key Fingerprint) bool { return pairs[key] }) && slices.Contains(named, WhoOf(ActorOf(s.cluster.ID, c.Role, c.Name)))
		})
}

// in reads the table, as commands must. It counts every member through whom a deny of the group reaches who.
func (a Access) in(group string, who Who) bool {
	g := a.Group(group)
	return g != nil && slices.ContainsFunc(g.Members, func(m Member) bool { return a.state.cluster.reaches(m.Who, who) })
}

// deniesSerial: nobody here knows whose certificate has a serial number, so it may be a covered identity's.
func (w *graceWatch) deniesSerial(s *State, a *ForeignAuthority) bool {
	return w.has(siblingPrefix+a.Name) && slices.ContainsFunc(a.Denied, func(d Denial) bool { return d.Index == s.applied && d.Serial != "" })
}

// vouching compares the word of somebody's authority. Another rule for the same company counts, too: see Foreign.Denial.
func (w *graceWatch) vouching(s *State, who Who) bool {
	was, is := w.before.Foreign().Authority(who.Authority()), s.Foreign().Authority(who.Authority())
	if was == nil || is == nil {
		return was != is
	}
	return was.Since != is.Since || slices.ContainsFunc(append(s.Foreign().siblings(is), is), func(a *ForeignAuthority) bool {
		return a.Since == s.applied || slices.ContainsFunc(a.Denied, func(d Denial) bool {
			return d.Index == s.applied && (d.Serial != "" || s.cluster.reaches(Who(a.Name+"/"+d.Identity), who))
		})
	})
}

// grants compares those about decryptions of covered keys by covered identities. Only an authority knows who is in its groups, so all of these count.
func (w *graceWatch) grants(s *State) bool {
	named := w.before.Graces().named()
	return differs(w.before.grants, s.grants, func(g *Grant) bool {
		his := func(who Who) bool {
			return g.Who.IsGroup() && who.Authority() != "" && who.Authority() == g.Who.Authority() || g.Deny && s.cluster.reaches(g.Who, who)
		}
		if !g.Names(OpDecrypt.Deed()) || !w.has(whoPrefix+string(g.Who)) && !slices.ContainsFunc(named, his) {
			return false
		}
		if class, byClass := g.Scope.Class(); byClass {
			return w.hasClass(class)
		}
		return g.Scope == Everything || w.anyKey(string(g.Scope), func(k *Key) bool { return g.Scope.Contains(Scope(k.Name)) })
	})
}

// differs reports whether a record that matters was added, replaced or removed. Records are never modified, so their pointers tell.
func differs[K ~string, V any](before, after sorted[K, *V], matters func(*V) bool) (found bool) {
	for _, tables := range [][2]sorted[K, *V]{{before, after}, {after, before}} {
		tables[0].Scan(func(id K, v *V) bool {
			other, _ := tables[1].Get(id)
			found = found || other != v && matters(v)
			return !found
		})
	}
	return found
}
