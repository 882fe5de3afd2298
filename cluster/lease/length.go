package lease

import "time"

// Length is the replicated state's record of how long serving leases last. A leader grants leases according to the state that it has
// applied, and the next leader has applied that state too. Both leaders therefore assume the same length, whatever their local settings
// are.
type Length uint8

const (
	// Short means that leases last Config.D, and that no long lease is outstanding.
	Short Length = iota
	// Long means that leases last Config.Long.
	Long
	// Shortening means that new leases are short, while long leases may still be outstanding.
	Shortening
	// Unrecorded means that the replicated state cannot store a lease length, which is the case below feature level 3. New leases are then
	// short, but a leader of an earlier release may have granted long ones according to its own settings.
	Unrecorded
)

// Lengths holds the inputs from which a Table chooses the length of the leases that it grants. The table calls the functions while it holds
// its lock.
type Lengths struct {
	// State returns the lease length that is recorded in the leader's applied state.
	State func() Length
	// ShortTerm is the term of the last grant that the leader's own process received, if that grant promised that only short leases exist.
	// Otherwise it is 0. It comes from Holder.ShortTerm.
	ShortTerm uint64
}

// SetLengths tells a new table how to choose the length of its grants. Call it before the table's first use. Without this
// call, the table knows only short leases.
func (t *Table) SetLengths(l Lengths) {
	t.lengths = l
	// Assume that long leases exist unless they can be ruled out. If the state records no length, that takes a promise from the leader of
	// the immediately preceding term. A promise from an older term is not enough, because another leader may have granted long leases
	// since.
	if state := l.State(); state != Short && (state != Unrecorded || l.ShortTerm+1 != t.term) {
		t.assumeLongLeasesExist()
	}
}

// assumeLongLeasesExist assumes that any node may hold a long lease from an earlier leader, of which this table has no record.
func (t *Table) assumeLongLeasesExist() {
	t.earlier = t.cfg.Of(Long)
	t.longUntil = max(t.longUntil, t.sinceElection()[Serving])
}

// grantLength returns the duration of the serving leases that are granted now.
func (t *Table) grantLength() time.Duration {
	return t.cfg.Of(t.lengths.State())
}

// hasOnlyShortLeases reports whether this leader can promise that no long lease exists, and that it will grant none while the state records
// no length. The promise is sent to nodes as Grant.OnlyShort.
func (t *Table) hasOnlyShortLeases(now time.Duration) bool {
	return t.lengths.State() == Unrecorded && now > t.longUntil
}

// LongExpired reports whether the state is Shortening, and every long lease of this term and of earlier terms has expired.
func (t *Table) LongExpired() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lengths.State() == Shortening && t.clock.Now() > t.longUntil && !t.deposed()
}

// ShortTerm returns the term of the last grant that this process received, if that grant promised that only short leases exist
// (Grant.OnlyShort). Otherwise it returns 0.
func (h *Holder) ShortTerm() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shortTerm
}
