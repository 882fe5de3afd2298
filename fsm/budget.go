package fsm

import (
	"fmt"
	"strings"
	"time"
)

// Amount of use of a key: operations, and the bytes that they were given.
type Amount struct {
	Operations uint64 `cbor:"1,keyasint,omitempty"`
	Bytes      uint64 `cbor:"2,keyasint,omitempty"`
}

// UseLimit is how much a key may be used. It is KMIP's Usage Limits (KMIP 2.1 §4.63) with a period, and it counts every use of the
// private or secret half, where KMIP leaves decryption out: a limit on it is what bounds a thief of credentials.
type UseLimit struct {
	Amount `cbor:"1,keyasint,omitzero"` // zero of either: that is not limited
	Per    time.Duration                `cbor:"2,keyasint,omitempty"` // windows of log time, counted from 1970; zero: for the key's life
	// Exact: every operation is counted by an entry before it is done, and no node holds a reserve.
	Exact bool `cbor:"3,keyasint,omitempty"`
}

// None reports that nothing is limited.
func (l UseLimit) None() bool { return l.Amount == Amount{} }

// permits reports whether l allows every use that o allows.
func (l UseLimit) permits(o UseLimit) bool {
	if l.None() {
		return true
	}
	return !o.None() && l.Per == o.Per && (o.Exact || !l.Exact) &&
		wider(l.Operations, o.Operations) && wider(l.Bytes, o.Bytes)
}

// within reports whether l never permits more in a window of a class's budget than that does. Windows of both are multiples of their periods since
// 1970; where they do not fit into each other, parts of more of them lie in one.
func (l UseLimit) within(b Budget) bool {
	if l.None() || b == (Budget{}) {
		return true
	}
	n := windows(l.Per, b.Period)
	return fits(l.Operations, b.Operations, n) && fits(l.Bytes, b.Bytes, n)
}

// windows is how many of a period per, which is zero for ever, touch one of a longer or shorter period.
func windows(per, period time.Duration) uint64 {
	switch {
	case per == 0 || per%period == 0:
		return 1
	case period%per == 0:
		return uint64(period / per)
	default:
		return uint64(period/per) + 2
	}
}

func fits(limit, into, times uint64) bool { return into == 0 || limit != 0 && limit <= into/times }

func wider(limit, than uint64) bool { return limit == 0 || than != 0 && limit >= than }

// window is the beginning of the window that t lies in; 0 for a limit without a period.
func (l UseLimit) window(t Time) Time {
	if l.Per == 0 {
		return 0
	}
	return t - t%Time(l.Per.Milliseconds())
}

// String is the limit as the log and refusals have it.
func (l UseLimit) String() string {
	if l.None() {
		return "none"
	}
	var parts []string
	if l.Operations != 0 {
		parts = append(parts, fmt.Sprintf("operations=%d", l.Operations))
	}
	if l.Bytes != 0 {
		parts = append(parts, fmt.Sprintf("bytes=%d", l.Bytes))
	}
	if l.Per != 0 {
		parts = append(parts, "per="+l.Per.String())
	}
	if l.Exact {
		parts = append(parts, "exact")
	}
	return strings.Join(parts, " ")
}

// Validate returns what is wrong with l, as ErrInvalid.
func (l UseLimit) Validate() error {
	if l.Operations > MaxUses || l.Bytes > MaxUses {
		return invalid("a usage limit is at most %d operations and as many bytes", uint64(MaxUses))
	}
	if l.None() && (l.Per != 0 || l.Exact) {
		return invalid("a usage limit needs a number of operations, bytes or both")
	}
	if l.Per == 0 {
		return nil
	}
	if l.Per < MinUsePeriod || l.Per > MaxUsePeriod || l.Per%time.Millisecond != 0 {
		return invalid("the period of a usage limit must be whole milliseconds from %s to %s, not %s", MinUsePeriod, MaxUsePeriod, l.Per)
	}
	return nil
}

// Limits of use budgets.
const (
	// MaxUses is the largest integer that every reader of JSON keeps exact.
	MaxUses = 1<<53 - 1
	// MinUsePeriod: leaders' clocks may differ by seconds, and shorter windows would mean nothing.
	MinUsePeriod = time.Second
	MaxUsePeriod = 10 * 365 * 24 * time.Hour
	// maxUseItems bounds the work of one entry that nodes propose about many keys.
	maxUseItems = 4096
)

// The bound of AES-GCM with nonces drawn at random: NIST SP 800-38D §8.3 allows 2^32 invocations under one key, so that two of them
// share a nonce with a probability below 2^-32.
const (
	gcmInvocations = 1 << 32
	// GCMCredit is what a process may encrypt under a version before its first block is committed, so that a first encryption waits
	// for nobody. Only a process that dies before it has reserved a block, or reported them, leaves them uncounted.
	GCMCredit = 1 << 10
	// gcmMargin is kept for those: a quarter of a million such deaths in the life of one version.
	gcmMargin = 1 << 28
	// gcmLimit is what blocks are reserved from.
	gcmLimit = gcmInvocations - gcmMargin
	// gcmWorn is when a version is replaced: with a quarter left, at the pace that used three, there is time to.
	gcmWorn = gcmLimit / 4 * 3
)

// BoundsInvocations reports whether keys of an algorithm have the bound of AES-GCM.
func BoundsInvocations(algorithm string) bool { return strings.HasSuffix(algorithm, "-gcm") }

// CountsAsUse reports whether a is counted against a key's use budget. A rescue is not, because a client could use the budget up
// first. Each rescue needs approvers instead.
func (a Action) CountsAsUse() bool { return a.Deed().Has(Counted) && a != OpSignRescue }

// CountsAsInvocation reports whether a is an invocation of the authenticated encryption function.
func (a Action) CountsAsInvocation() bool { return a == OpEncrypt || a == OpDataKey }

// Limit is what is in force for a key: its own limit, else its class's.
func (l Ledger) Limit(k *Key) UseLimit {
	u := l.state.uses.getFull(k.ID)
	if u == nil {
		return l.limitIn(k, UseLimit{})
	}
	return l.limitIn(k, u.Limit)
}

// limitIn completes a key's own limit by its class, which has one for keys that have none, and may demand exactness of all.
func (l Ledger) limitIn(k *Key, own UseLimit) UseLimit {
	c := l.state.Classes().Record(k.Class)
	if c == nil {
		return own
	}
	if own.None() {
		own = UseLimit{Amount: Amount{c.Budget.Operations, c.Budget.Bytes}, Per: c.Budget.Period}
	}
	own.Exact = !own.None() && (own.Exact || c.Exact)
	return own
}

// UsedBlock is a block with what was spent of it.
type UsedBlock struct {
	Key     KeyID   `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	Opened  uint64  `cbor:"3,keyasint,omitempty"` // 0: what was encrypted on credit, before the first block was there
	Used    Amount  `cbor:"4,keyasint,omitzero"`
	// By is as in ReserveUse.
	By Actor `cbor:"5,keyasint,omitempty" level:"3"`
}

// UsedVersion names a version of a key.
type UsedVersion struct {
	Key     KeyID   `cbor:"1,keyasint,omitempty"`
	Version Version `cbor:"2,keyasint,omitempty"`
	At      Time    `cbor:"3,keyasint,omitempty"` // when it was last used, by the node's clock; 0: not since the last report
	// Operations is how many uses since the last report count for the key's rotation; 0 where nothing counts them, or where blocks do. An entry that is
	// repeated counts twice: the rotation comes a little earlier.
	Operations uint64 `cbor:"4,keyasint,omitempty"`
	// Asked: a caller with the right asked for this very version, and was refused because of its state. Below
	// FinishedLevel, nodes report that only while it is scheduled for destruction.
	Asked bool `cbor:"5,keyasint,omitempty" level:"4"`
	// WroteAt is when the version last protected data after its first replacement; 0: not since the last report.
	WroteAt Time `cbor:"6,keyasint,omitempty" level:"5"`
	// RewrappedAt is when a ciphertext of the replaced version was last rewrapped; 0: not since the last report.
	RewrappedAt Time `cbor:"7,keyasint,omitempty" level:"6"`
	// Searched reports that a search through several versions found none, and had to leave this one out because of its state.
	// Nodes report that as Asked below KeptLevel, and where it holds a destruction: see Schedule.BuildRefusalReport.
	Searched bool `cbor:"8,keyasint,omitempty" level:"6"`
	// By made the latest call of a replaced or stopped version; empty: that is not known.
	By Actor `cbor:"9,keyasint,omitempty" level:"6"`
}

// counts: a number is given only where it may be, and is one.
func (v UsedVersion) counts(algorithm string) bool {
	return v.Operations == 0 || v.Operations <= MaxUses && !BoundsInvocations(algorithm)
}

// CountsForRotation reports whether uses of a key are to be counted by reports, because its class rotates by them and no blocks do.
func (l Ledger) CountsForRotation(k *Key) bool {
	c := l.state.Classes().Record(k.Class)
	return c != nil && c.RotateUses > 0 && k.renews() && !BoundsInvocations(k.Algorithm)
}

// LapseUse ends every block of a node that nobody hears from. It is a restriction, so it is safe against a node that lives: that one
// loses its blocks before it may use another key.
type LapseUse struct {
	Node NodeID `cbor:"1,keyasint,omitempty"`
}
