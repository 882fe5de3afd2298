package fsm

import "reflect"

// useTable holds the records of the keys that were used or limited. Most of them only say when one version was last used and how often.
// Such a record is kept as a briefUse, in a quarter of the memory and without a pointer for the garbage collector to follow.
type useTable struct {
	all sorted[KeyID, briefUse] // zero where the record is in full
	// full has every record with a limit or a block. Each use of a key looks for such a record, so it helps that this tree is small.
	full sorted[KeyID, *Use]
}

type briefUse struct {
	lastUsed   Time
	operations uint32 // a larger count makes the record a full one
	version    Version
}

// expand writes the full record into u, and reuses the array of u.Versions.
func (b briefUse) expand(u *Use, of KeyID) *Use {
	v := VersionUse{Version: b.version, LastUsed: b.lastUsed, Protected: UseAccount{Spent: Amount{Operations: uint64(b.operations)}}}
	*u = Use{Key: of, Versions: append(u.Versions[:0], v)}
	return u
}

// brief returns the record as a briefUse, or zero if that would lose anything. Even an empty list counts, because
// the digest distinguishes it from nil.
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

// get returns nil if the key has no record.
func (t useTable) get(id KeyID) *Use {
	if b, _ := t.all.Get(id); b != (briefUse{}) {
		return b.expand(new(Use), id)
	}
	return t.getFull(id)
}

// getFull is a faster get for callers that need only limits and blocks. It may return nil for a record that has neither.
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

// useRecords is the kind of State.uses. Its records are always in full.
func useRecords(number byte) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[Use](),
		init:   func(s *State) { s.uses = useTable{newSorted[KeyID, briefUse](), newSorted[KeyID, *Use]()} },
		copy:   func(from, to *State) { to.uses = useTable{from.uses.all.copy(), from.uses.full.copy()} },
		scan: func(s *State, yield func(any) bool) { // any is the type of the rows of a kind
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
