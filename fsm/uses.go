package fsm

import (
	"cmp"
	"slices"
)

// Use is what is known of the uses of one key. There is none for a key that has no budget and was not used.
type Use struct {
	Key      KeyID        `cbor:"9,keyasint,omitempty"`
	Limit    UseLimit     `cbor:"1,keyasint,omitzero"`  // the key's own; zero: none
	Window   Time         `cbor:"2,keyasint,omitempty"` // beginning of the window that Limited counts in; for a key's life: when the limit was set
	Limited  UseAccount   `cbor:"3,keyasint,omitzero"`  // against the limit in force
	Class    Spending     `cbor:"4,keyasint,omitzero"`  // against the class's budget, while the key has a limit of its own; its blocks are those of Limited
	Versions []VersionUse `cbor:"5,keyasint,omitempty"` // ascending, those that were used
	// LimitSet is when an administrator last set Limit. Whoever does knows what was spent before: see presume.
	LimitSet Time `cbor:"6,keyasint,omitempty"`
	// Presumed is the part of Limited.Spent that is not known to be spent, and Released is when that was last taken back.
	Presumed Amount `cbor:"7,keyasint,omitzero" level:"3"`
	Released Time   `cbor:"8,keyasint,omitempty" level:"3"`
}

// Spending is what was spent in a window.
type Spending struct {
	Window Time   `cbor:"1,keyasint,omitempty"` // its beginning
	Spent  Amount `cbor:"2,keyasint,omitzero"`

	Presumed Amount `cbor:"3,keyasint,omitzero" level:"3"` // as in Use
}

// VersionUse is what is known of the uses of a version.
type VersionUse struct {
	Version  Version `cbor:"1,keyasint,omitempty"`
	LastUsed Time    `cbor:"2,keyasint,omitempty"` // latest use that a node told of; 0: none did
	// Protected counts encryptions against the bound of AES-GCM. Of other algorithms it has only what was spent, of all uses that count, and
	// only under a class that rotates by them.
	Protected UseAccount `cbor:"3,keyasint,omitzero"`
	// LastAsked is when UsedVersion.Asked was last reported. In the key's record it would let a caller outdate requests for approval.
	LastAsked Time `cbor:"4,keyasint,omitempty" level:"4"`
	// LateWrite is the last write after the version's first replacement, and LastRewrap the last rewrap of its data. See
	// Schedule.WriteMissedByRewrapAt.
	LateWrite  Time `cbor:"5,keyasint,omitempty" level:"6"`
	LastRewrap Time `cbor:"6,keyasint,omitempty" level:"6"`
}

// Ledger answers what a state knows of the uses of keys: budgets, what nodes have in hand of them, and when keys were used.
type Ledger struct{ state *State }

// Ledger of the uses of keys.
func (s *State) Ledger() Ledger { return Ledger{s} }

// useLedger is what is known of uses in general. Slices are replaced whole.
type useLedger struct {
	Since  Time       `cbor:"1,keyasint,omitempty"` // when the first entry about uses came; before it nobody recorded any
	Lapses []useLapse `cbor:"2,keyasint,omitempty"`
	// WritesSince is when the cluster was raised to FinishedLevel, before which no node reported writes.
	WritesSince Time `cbor:"3,keyasint,omitempty" level:"5"`
	// PeriodsSince is the time from which Class.AutoDestroy counts at the earliest. See restartWaitingPeriods.
	PeriodsSince Time `cbor:"4,keyasint,omitempty" level:"5"`
}

// useLapse says that blocks which a node opened before an index ended there.
type useLapse struct {
	Node  NodeID `cbor:"1,keyasint,omitempty"`
	Index uint64 `cbor:"2,keyasint,omitempty"`
	Done  Time   `cbor:"3,keyasint,omitempty"` // when that was in force everywhere; 0: not yet
}

// Record is the record of a key's uses, nil if there is none. It must not be modified.
func (l Ledger) Record(id KeyID) *Use { return l.state.uses.get(id) }

// Since is since when uses are recorded; zero: not yet.
func (l Ledger) Since() Time { return l.state.ledger.Since }

// Version finds what is known of a version.
func (u *Use) Version(v Version) (VersionUse, bool) {
	if u == nil {
		return VersionUse{}, false
	}
	i, found := u.find(v)
	if !found {
		return VersionUse{}, false
	}
	return u.Versions[i], true
}

func (u *Use) find(v Version) (int, bool) {
	return slices.BinarySearchFunc(u.Versions, v, func(have VersionUse, want Version) int { return cmp.Compare(have.Version, want) })
}

// account of a version's bound, or (0) of the key's limit.
func (u *Use) account(v Version) UseAccount {
	if v == 0 {
		return u.Limited
	}
	vu, _ := u.Version(v)
	return vu.Protected
}

// withAccount returns u with another account. The versions' slice is copied: the old record is in published states.
func (u Use) withAccount(v Version, a UseAccount) Use {
	if v == 0 {
		u.Limited = a
		return u
	}
	return u.withVersion(v, func(vu *VersionUse) { vu.Protected = a })
}

func (u Use) withVersion(v Version, change func(*VersionUse)) Use {
	u.Versions = slices.Clone(u.Versions)
	i, found := u.find(v)
	if !found {
		u.Versions = slices.Insert(u.Versions, i, VersionUse{Version: v})
	}
	change(&u.Versions[i])
	return u
}

// UsableBlock is the block of a process, if it may be spent under this state.
func (l Ledger) UsableBlock(id KeyID, v Version, node NodeID, boot string) (UseBlock, bool) {
	b, found := l.HeldBlock(id, v, node, boot)
	return b, found && l.usable(l.state.KeyRecordByID(id), v, b)
}

// usable: nothing has ended the block. A change of the key's class does, whatever it changed, because the limit may be the class's.
func (l Ledger) usable(k *Key, v Version, b UseBlock) bool {
	if c := l.state.Classes().Record(k.Class); v == 0 && c != nil && c.Revision > b.Opened {
		return false
	}
	return l.ended(b) == 0
}

// ended is the index of the restriction that ended a block; 0: none did.
func (l Ledger) ended(b UseBlock) uint64 {
	if i := l.lapseOf(b.Node); b.Void == 0 && b.Opened < i {
		return i
	}
	return b.Void
}

func (l Ledger) lapseOf(node NodeID) uint64 {
	for _, lapse := range l.state.ledger.Lapses {
		if lapse.Node == node {
			return lapse.Index
		}
	}
	return 0
}

// spendable reports whether a process may still be spending a block: it is not of an earlier process of its node, and a restriction
// that ended it, if one did, is not known to be in force everywhere.
func (l Ledger) spendable(b UseBlock) bool {
	n, member := l.state.nodes.Get(b.Node)
	ended := l.ended(b)
	return member && n.UnsealedBoot == b.Boot && (ended == 0 || !l.state.Barriers().LeasesOver(ended))
}

// current is the record of a key as it is now: in a new window nothing is spent, but all that is in hand counts in it too, because nobody knows yet
// when that was or will be spent.
func (l Ledger) current(k *Key) Use { return l.rolled(k, true) }

// rolled is current, with or without a new presumption about lost entries.
func (l Ledger) rolled(k *Key, presumes bool) Use {
	var u Use
	if old := l.Record(k.ID); old != nil {
		u = *old
	}
	if class := l.classLimit(k); !class.None() && l.twofold(&u) {
		if start := class.window(l.state.now); start > u.Class.Window {
			u.Class = Spending{Window: start}
		}
		if presumes {
			l.presumeSpent(k, &u, class, u.Class.Window, &u.Class.Spent, &u.Class.Presumed)
		}
	}
	limit := l.limitIn(k, u.Limit)
	if start := limit.window(l.state.now); start > u.Window {
		u.Window = start
		l.roll(k, &u)
	}
	if presumes && u.LimitSet.Before(l.state.cluster.Unaccounted) {
		l.presumeSpent(k, &u, limit, u.Window, &u.Limited.Spent, &u.Presumed)
	}
	return u
}

// roll begins a window. Blocks that nobody can be spending any more are dropped; what was left of them may have been spent in this window,
// because it can have begun before they ended, so it counts in it as spent, unless it is known that it cannot.
func (l Ledger) roll(k *Key, u *Use) {
	var lost Amount
	u.Limited.Spent, u.Presumed = Amount{}, Amount{}
	u.Limited.Blocks = slices.DeleteFunc(slices.Clone(u.Limited.Blocks), func(b UseBlock) bool {
		if l.spendable(b) {
			return false
		}
		if !l.lapsedBefore(b, u.Window) {
			lost = lost.plus(b.Left())
		}
		return true
	})
	a := u.Limited
	a.Spent = lost
	*u = l.charged(k, *u, 0, a)
}

// lapsedBefore reports that a block was ended by a lapse that was in force everywhere before a time.
func (l Ledger) lapsedBefore(b UseBlock, at Time) bool {
	return slices.ContainsFunc(l.state.ledger.Lapses, func(lapse useLapse) bool {
		return lapse.Node == b.Node && b.Opened < lapse.Index && lapse.Done != 0 && lapse.Done < at
	})
}

// classLimit is the budget that a key's class gives it.
func (l Ledger) classLimit(k *Key) UseLimit { return l.limitIn(k, UseLimit{}) }

// twofold: beside the key's own limit its class's is counted, so that setting, changing or ending the own one forgets nothing that the
// class's window has seen.
func (l Ledger) twofold(u *Use) bool { return !u.Limit.None() }

// charged is u with another account of what was spent: of a version, or (0) of the limits.
func (l Ledger) charged(k *Key, u Use, v Version, a UseAccount) Use {
	if v == 0 && l.twofold(&u) && !l.classLimit(k).None() {
		u.Class.Spent = u.Class.Spent.plus(a.Spent.minus(u.Limited.Spent))
	}
	return u.withAccount(v, a)
}

// allowance is a limit and what was spent of it, blocks in hand not counted.
type allowance struct {
	limit UseLimit
	spent Amount
}

// allowances are all limits that a reservation has to fit into.
func (l Ledger) allowances(k *Key, u *Use, v Version) []allowance {
	if v != 0 {
		return []allowance{{UseLimit{Amount: Amount{Operations: gcmLimit}}, u.account(v).Spent}}
	}
	all := []allowance{{l.limitIn(k, u.Limit), u.Limited.Spent}}
	if class := l.classLimit(k); !class.None() && l.twofold(u) {
		all = append(all, allowance{class, u.Class.Spent})
	}
	return all
}

// put stores the record of a key, and remembers the key if its primary version is worn.
func (u Use) put(s *State, of KeyID) {
	u.Key = of
	if s.FeatureLevel() >= emptyBlocksLevel && len(u.Limited.Blocks) == 0 {
		u.Limited.Blocks = nil // a snapshot does not always tell an empty list from none, and the digest would
	}
	if s.FeatureLevel() < presumedLevel {
		u.Presumed, u.Class.Presumed = Amount{}, Amount{}
	}
	s.uses.set(&u)
	u.noteWear(s)
}

func (u *Use) noteWear(s *State) {
	if k := s.KeyRecordByID(u.Key); k != nil {
		if v, used := u.Version(k.Primary); used && s.Ledger().wears(u.Key, v.Protected) {
			s.worn.Set(u.Key, v.Version)
			return
		}
	}
	s.worn.Delete(u.Key)
}

// wears: so much is reserved that the bound is near, or so much was done that the key's class has it rotated. A class that changes
// counts from the next report on.
func (l Ledger) wears(id KeyID, a UseAccount) bool {
	k := l.state.KeyRecordByID(id)
	if k == nil || k.NoRotation {
		return false
	}
	if BoundsInvocations(k.Algorithm) && a.Total().Operations >= gcmWorn {
		return true
	}
	c := l.state.Classes().Record(k.Class)
	return c != nil && c.RotateUses > 0 && k.renews() && a.Spent.Operations >= c.RotateUses
}

// wornDue is the rotation of a key that is due because its primary version nears the bound of AES-GCM or was used as often as its class allows.
// Its date is that of the version's activation, so it is the same however often it is looked for.
func (l Ledger) wornDue(id KeyID) (Due, bool) {
	v, worn := l.state.worn.Get(id)
	k, found := l.state.KeyByID(id)
	if !worn || !found || k.Primary != v || k.PrimaryVersion().State != StateActive || k.successorWaits() {
		return Due{}, false
	}
	return Due{Kind: DueUses, Subject: string(k.Name), Version: v, At: k.PrimaryVersion().ActivatedAt, Revision: k.Revision}, true
}

// walkWorn goes through the rotations by uses that are due, by the keys' ids.
func (l Ledger) walkWorn(yield func(Due) bool) {
	l.state.worn.Scan(func(id KeyID, _ Version) bool {
		d, due := l.wornDue(id)
		return !due || yield(d)
	})
}

// HeldBlock is the block of a process, whether it may be spent or not.
func (l Ledger) HeldBlock(id KeyID, v Version, node NodeID, boot string) (UseBlock, bool) {
	u := l.state.uses.getFull(id)
	if u == nil {
		return UseBlock{}, false
	}
	return u.account(v).Block(node, boot)
}

// CreditsInvocations reports whether a version is so far from its bound that a process may begin before its first block is committed.
func (l Ledger) CreditsInvocations(id KeyID, v Version) bool {
	u := l.Record(id)
	return u == nil || u.account(v).Total().Operations < gcmLimit/2
}
