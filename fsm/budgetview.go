package fsm

import "time"

// LastUseWithin bounds how old the last use that the log knows may be while the version is used on: nodes tell of a first use within seconds, and of later
// ones so often.
const LastUseWithin = 15 * time.Minute

// Uses is what a state knows of the uses of a key, for people.
type Uses struct {
	Limit UseLimit // in force; zero: none
	// Spent is what is known to be spent in the present window, and Reserved what nodes have in hand, which counts as spent until they
	// say otherwise.
	Spent, Reserved Amount
	Holders         []UseHolder
	// Since and Renewed are the present window's beginning and end; zero if the limit has no period.
	Since, Renewed Time
	// Held: see Ledger.Unaccounted.
	Held bool
	// KnownSince is since when uses are recorded. Before it nobody knows.
	KnownSince Time
	Versions   []VersionUses // those that were used
}

// UseHolder is a node with what it has in hand.
type UseHolder struct {
	Node NodeID
	Amount
}

// VersionUses is what is known of the uses of a version.
type VersionUses struct {
	Version Version
	// LastUsed is the time of the latest use that is known; zero: none since KnownSince. There may be later ones, but none after LastUseWithin.
	LastUsed Time
	// Encryptions counts against Bound, for AES-GCM; both zero for other algorithms.
	Encryptions, Bound uint64
}

// Uses describes the uses of a key at the log's time.
func (l Ledger) Uses(k Key) Uses {
	if k.Destroyed() {
		return Uses{} // forgotten; the usage logs of the nodes have them
	}
	u := l.current(&k)
	v := Uses{Limit: l.Limit(&k), KnownSince: l.state.ledger.Since, Held: l.Unaccounted(&k)}
	if k.CreatedAt.After(v.KnownSince) && !v.KnownSince.IsZero() {
		v.KnownSince = k.CreatedAt
	}
	if !v.Limit.None() {
		v.Spent = u.Limited.Spent
		for _, b := range u.Limited.Blocks {
			v.Reserved = v.Reserved.plus(b.Left())
			v.Holders = append(v.Holders, UseHolder{b.Node, b.Left()})
		}
		if v.Limit.Per != 0 {
			v.Since, v.Renewed = v.Limit.window(l.state.now), v.Limit.renewal(l.state.now)
		}
	}
	for _, used := range u.Versions {
		vu := VersionUses{Version: used.Version, LastUsed: used.LastUsed}
		if BoundsInvocations(k.Algorithm) {
			vu.Encryptions, vu.Bound = used.Protected.Total().Operations, gcmLimit
		}
		v.Versions = append(v.Versions, vu)
	}
	return v
}

// HoldsReserve reports whether a node has a block of a limit that it may spend. It looks at every key that has a block.
func (l Ledger) HoldsReserve(node NodeID) bool {
	holds := false
	l.state.uses.full.Scan(func(_ KeyID, u *Use) bool {
		for _, b := range u.Limited.Blocks {
			holds = holds || b.Node == node && l.ended(b) == 0
		}
		return !holds
	})
	return holds
}

// WritesSince is when nodes began to report late writes. It is zero if they always have, or do not yet.
func (l Ledger) WritesSince() Time { return l.state.ledger.WritesSince }
