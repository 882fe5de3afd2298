package fsm

import "reflect"

// useTable holds the Use record of each key that has been used or has a usage limit. Most records only say how often a single version was
// used, and when it was last used. Such a record is stored as a briefUse, which takes a quarter of the memory and has no pointer for the
// garbage collector to follow.
type useTable struct {
	// all has an entry for every record. The entry is zero if the record is stored in the field full instead.
	all sorted[KeyID, briefUse]
	// full has the records that do not fit a briefUse, including every record with a usage limit or a reserved block of uses. Each use of a
	// key searches this tree, so it helps that the tree is small.
	full sorted[KeyID, *Use]
}

type briefUse struct {
	lastUsed   Time
	operations uint32 // if the count does not fit, the record is stored as a full Use
	version    Version
}

// expand converts b to a full Use record, which it writes into u. It reuses the array of u.Versions.
func (b briefUse) expand(u *Use, of KeyID) *Use {
	v := VersionUse{Version: b.version, LastUsed: b.lastUsed, Protected: UseAccount{Spent: Amount{Operations: uint64(b.operations)}}}
	*u = Use{Key: of, Versions: append(u.Versions[:0], v)}
	return u
}

// brief returns the record as a briefUse, or the zero value if the conversion would lose information. Even the difference between an empty
// list and nil must be kept, because it changes the state's digest.
func (u *Use) brief() briefUse {
	if len(u.Versions) != 1 {
		return briefUse{}
	}
	v := &u.Versions[0]
	b := briefUse{v.LastUsed, uint32(v.Protected.Spent.Operations), v.Version}
	if !reflect.DeepEqual(u, b.expand(new(Use), u.Key)) {
		return briefUse{}
	}
	return b
}

// get returns a key's record of uses, or nil if the key has none.
func (t useTable) get(id KeyID) *Use {
	if b, _ := t.all.Get(id); b != (briefUse{}) {
		return b.expand(new(Use), id)
	}
	return t.getFull(id)
}

// getFull is a faster version of get, for callers that need only a key's usage limits and reserved blocks of uses. It may return nil for a
// key whose record has neither.
func (t useTable) getFull(id KeyID) *Use {
	u, _ := t.full.Get(id)
	return u
}

func (t useTable) set(u *Use) (replaced bool) {
	b := u.brief()
	old, replaced := t.all.Set(u.Key, b)
	if b == (briefUse{}) {
		t.full.Set(u.Key, u)
	} else if replaced && old == (briefUse{}) {
		t.full.Delete(u.Key)
	}
	return replaced
}

func (t useTable) delete(id KeyID) {
	t.all.Delete(id)
	t.full.Delete(id)
}

// scan yields every record in its full form. A record is valid only until the next record is yielded.
func (t useTable) scan(yield func(*Use) bool) {
	var row Use
	t.all.Scan(func(id KeyID, b briefUse) bool {
		if b == (briefUse{}) {
			return yield(t.getFull(id))
		}
		return yield(b.expand(&row, id))
	})
}

// newUseRecordsKind returns the row of the table kinds that says how State.uses is copied, written and restored. Snapshots always hold full
// Use records, and never a briefUse.
func newUseRecordsKind(number byte) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[Use](),
		init:   func(s *State) { s.uses = useTable{newSorted[KeyID, briefUse](), newSorted[KeyID, *Use]()} },
		copy:   func(from, to *State) { to.uses = useTable{from.uses.all.copy(), from.uses.full.copy()} },
		// yield takes a value of type any, because this signature is shared by all kinds of record.
		scan: func(s *State, yield func(any) bool) {
			s.uses.scan(func(u *Use) bool { return yield(u) })
		},
		inOrder: func(s *State) bool { return ascends(s.uses.scan, func(u *Use) KeyID { return u.Key }) },
		read: reading((*restoration).restoreUse, func(s *restoration, u *Use) error {
			if !s.checksOnly && s.state.uses.set(u) {
				return invalid("it appears twice")
			}
			return nil
		}),
	}
}
