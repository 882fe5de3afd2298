package fsm

import (
	"fmt"
	"iter"
)

// After a restore or recovery, the cluster has lost its latest log entries, and does not know how much of a key's usage limit they spent.
// It presumes that they spent the whole limit. The presumption lasts until the limit's period ends, or until an administrator releases the
// limit.

// presumeSpent treats a usage limit as used up if lost log entries could have spent it. That is so if the key's creation, the start of the
// limit's window and the last release all came before the loss. It then adds the rest of the limit to both *spent and *presumed.
func (l Ledger) presumeSpent(k *Key, u *Use, limit UseLimit, window Time, spent, presumed *Amount) {
	if lost := l.state.cluster.Unaccounted; k.CreatedAt.Before(lost) && window.Before(lost) && u.Released.Before(lost) {
		rest := limit.minus(*spent)
		*spent, *presumed = spent.plus(rest), presumed.plus(rest)
	}
}

// usesOf returns a key's record of uses, for a command that will change and store the record. While a restore replays the command, the
// record leaves out the amounts that are only presumed to be spent. Below presumedLevel, such an amount could not be taken back once it was
// stored.
func (x *execution) usesOf(k *Key) Use { return x.state.Ledger().rolled(k, !x.alone) }

// reachedBy reports whether the amount spent has used up the limit, in either operations or bytes.
func (l UseLimit) reachedBy(spent Amount) bool {
	return l.Operations != 0 && spent.Operations >= l.Operations || l.Bytes != 0 && spent.Bytes >= l.Bytes
}

// Unaccounted reports whether uses of a key are refused because one of its usage limits is presumed to be spent after a restore or
// recovery.
func (l Ledger) Unaccounted(k *Key) bool {
	if !k.CreatedAt.Before(l.state.cluster.Unaccounted) || k.Destroyed() {
		return false
	}
	u := l.current(k)
	return u.Presumed != (Amount{}) && l.limitIn(k, u.Limit).reachedBy(u.Limited.Spent) ||
		u.Class.Presumed != (Amount{}) && l.classLimit(k).reachedBy(u.Class.Spent)
}

// KeysPresumedSpent yields, in order, the names of the keys that are Unaccounted. It scans every key.
func (l Ledger) KeysPresumedSpent() iter.Seq[KeyName] {
	return func(yield func(KeyName) bool) {
		l.state.scanKeys(func(name KeyName, k *Key) bool { return !l.Unaccounted(k) || yield(name) })
	}
}

// unaccountedKeys lists the keys that the command selects, and that have a usage limit which is presumed to be spent.
func (c ReleaseKeys) unaccountedKeys(s *State) (names []KeyName) {
	if c.Name != "" {
		if k := s.KeyRecord(c.Name); k != nil && s.Ledger().Unaccounted(k) {
			names = append(names, c.Name)
		}
		return names
	}
	for name := range s.Ledger().KeysPresumedSpent() {
		if c.All || (Selector{Class: c.Class, Label: c.Label}).Chooses(s.KeyRecord(name)) {
			names = append(names, name)
		}
	}
	return names
}

// releaseLimits makes the selected keys usable again after a restore or recovery, by no longer presuming that their usage limits are spent.
// Amounts that are known to be spent still count.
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
	// No barrier is needed to tell the nodes, because a node always asks the leader before it refuses a use for exceeding a limit.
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
