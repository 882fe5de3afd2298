package fsm

import (
	"fmt"
	"iter"
)

// A cluster that has lost its latest entries does not know how much of a usage limit they spent. It presumes that
// they spent the whole limit, until the limit's period ends or an administrator releases the limit.

// presumeSpent adds the unspent part of a limit to both spent and presumed, if the limit's window began before the loss.
func (l Ledger) presumeSpent(k *Key, u *Use, limit UseLimit, window Time, spent, presumed *Amount) {
	if lost := l.state.cluster.Unaccounted; k.CreatedAt.Before(lost) && window.Before(lost) && u.Released.Before(lost) {
		rest := limit.minus(*spent)
		*spent, *presumed = spent.plus(rest), presumed.plus(rest)
	}
}

// usesOf returns the record of uses that a command changes. When a restore replays the command, the record
// includes no presumed amount, because below presumedLevel a stored presumption could not be undone.
func (x *execution) usesOf(k *Key) Use { return x.state.Ledger().rolled(k, !x.alone) }

// reachedBy reports whether nothing is left of the limit.
func (l UseLimit) reachedBy(spent Amount) bool {
	return l.Operations != 0 && spent.Operations >= l.Operations || l.Bytes != 0 && spent.Bytes >= l.Bytes
}

// Unaccounted reports whether a key is refused because one of its limits is presumed to be spent.
func (l Ledger) Unaccounted(k *Key) bool {
	if !k.CreatedAt.Before(l.state.cluster.Unaccounted) || k.Destroyed() {
		return false
	}
	u := l.current(k)
	return u.Presumed != (Amount{}) && l.limitIn(k, u.Limit).reachedBy(u.Limited.Spent) ||
		u.Class.Presumed != (Amount{}) && l.classLimit(k).reachedBy(u.Class.Spent)
}

// AllUnaccounted yields, in order, the names of the keys that are Unaccounted. It scans every key.
func (l Ledger) AllUnaccounted() iter.Seq[KeyName] {
	return func(yield func(KeyName) bool) {
		l.state.scanKeys(func(name KeyName, k *Key) bool { return !l.Unaccounted(k) || yield(name) })
	}
}

// unaccountedKeys lists the keys whose limits the command releases.
func (c ReleaseKeys) unaccountedKeys(s *State) (names []KeyName) {
	if c.Name != "" {
		if k := s.KeyRecord(c.Name); k != nil && s.Ledger().Unaccounted(k) {
			names = append(names, c.Name)
		}
		return names
	}
	for name := range s.Ledger().AllUnaccounted() {
		if c.All || (Selector{Class: c.Class, Label: c.Label}).Chooses(s.KeyRecord(name)) {
			names = append(names, name)
		}
	}
	return names
}

// releaseLimits removes the presumed amounts from the selected keys' limits. Amounts that are known to be spent still count.
func (c ReleaseKeys) releaseLimits(x *execution) error {
	subject, id, detail := clusterSubject, "", ""
	switch {
	case c.Name != "":
		k, err := x.findKey(c.Name)
		if err != nil {
			return err
		}
		subject, id = keySubject(k.Name), string(k.ID)
	case c.Class != "":
		subject = classSubject(c.Class)
	case c.Label != Label{}:
		detail = " label=" + c.Label.Name + "=" + c.Label.Value
	}
	names := c.unaccountedKeys(x.state)
	if len(names) == 0 {
		return refuse(CodeConflict, "no selected key has a usage limit that is held: there is nothing to release")
	}
	if err := x.demandIf(true, x.deed.Approval); err != nil {
		return err
	}
	// No barrier is needed: a node asks the leader before it refuses a use for its limit.
	for _, name := range names {
		k := x.state.KeyRecord(name)
		u := x.state.Ledger().current(k)
		u.Limited.Spent, u.Class.Spent = u.Limited.Spent.minus(u.Presumed), u.Class.Spent.minus(u.Class.Presumed)
		u.Presumed, u.Class.Presumed, u.Released = Amount{}, Amount{}, x.state.now
		u.put(x.state, k.ID)
	}
	x.emit(Event{
		Subject: subject, SubjectID: id, From: "limit held", To: "released", Reason: c.Reason,
		Detail: fmt.Sprintf("keys=%d%s", len(names), detail),
	})
	return nil
}
