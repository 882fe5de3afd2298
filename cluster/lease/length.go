package lease

import "time"

// Length is what the replicated state says about the length of serving leases. A leader grants leases according to the state that it has
// applied, and its successor has applied that state too. The two therefore agree, whatever their local settings are.
type Length uint8

const (
	// Short means that leases last Config.D, and that no long lease is outstanding.
	Short Length = iota
	// Long means that leases last Config.Long.
	Long
	// Shortening means that new leases are short, while long leases may still be outstanding.
	Shortening
	// Unrecorded means that the state cannot hold a length, as below feature level 3. Each leader then decides by its settings.
	Unrecorded
)

// Lengths is what a Table needs to choose the length of its grants. The functions are called under the table's lock.
type Lengths struct {
	// State reads the leader's applied state.
	State func() Length
	// Agreed reports whether every node that could lead next would wait for long leases. It is asked only while the state is
	// Unrecorded. If it is nil, this leader grants no long lease in that state.
	Agreed func() bool
	// ShortTerm is Holder.ShortTerm of the leader's own process.
	ShortTerm uint64
}

// Lengths tells a new table how to choose the length of its grants. Call it before the table's first use. Without this
// call, the table knows only short leases.
func (t *Table) Lengths(l Lengths) {
	t.lengths = l
	// If the state records no length, only the leader of the immediately preceding term can rule out long leases. After an older term,
	// another leader may have granted them.
	if state := l.State(); state != Short && (state != Unrecorded || l.ShortTerm+1 != t.term) {
		t.inheritLong()
	}
}

// inheritLong assumes that any node may hold a long lease from an earlier leader, of which this table has no record.
func (t *Table) inheritLong() {
	t.earlier = t.cfg.Of(Long)
	t.longUntil = max(t.longUntil, t.sinceElection()[Serving])
}

// grantLength returns the duration of the serving leases that are granted now.
func (t *Table) grantLength() time.Duration {
	state := t.lengths.State()
	if state == Unrecorded && t.lengths.Agreed != nil && t.lengths.Agreed() {
		state = Long
	}
	return t.cfg.Of(state)
}

// hasOnlyShortLeases returns the value for Grant.OnlyShort.
func (t *Table) hasOnlyShortLeases(now time.Duration) bool {
	return t.lengths.State() == Unrecorded && t.lengths.Agreed == nil && now > t.longUntil
}

// LongExpired reports whether the state is Shortening, and every long lease of this term and of earlier terms has expired.
func (t *Table) LongExpired() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.lengths.State() == Shortening && t.clock.Now() > t.longUntil && !t.deposed()
}

// ShortTerm is the term of the last grant that this process received, if that grant was OnlyShort. Otherwise it is 0.
func (h *Holder) ShortTerm() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.shortTerm
}
