package fsm

import (
	"cmp"
	"reflect"
	"slices"
)

// kind is one kind of object that the state keeps. Being listed in kinds is all it takes to be copied with the state, written to
// snapshots and read back, and covered by the digest.
type kind struct {
	number byte // before each record of a snapshot; never reused
	row    reflect.Type
	init   func(*State)
	copy   func(from, to *State)
	scan   func(s *State, yield func(row any) bool) // in an order that is the same on every node
	read   func(s *restoration, record []byte) error
	// inOrder reports whether the ids in the records ascend, as they do unless an id is damaged. It is nil if no restore sorts the
	// records, or if they have checksums.
	inOrder func(*State) bool
}

// ascends reports whether the ids of the rows that scan yields are in strictly ascending order.
func ascends[K cmp.Ordered, V any](scan func(yield func(V) bool), id func(V) K) bool {
	var last K
	begun := false
	for row := range scan {
		next := id(row)
		if begun && next <= last {
			return false
		}
		last, begun = next, true
	}
	return true
}

// The digest remembers what it has hashed of these kinds, because there may be millions.
const (
	keyKind       = 7
	tombstoneKind = 12
)

// There may be millions of these kinds too, and no other record refers to them.
const (
	useKind             = 8
	ordinaryRequestKind = 10
)

// table is a kind whose objects are found by a key of their own. check, which may be nil, looks at an object that is read from a snapshot before
// it is placed, and notes what the state derives from it.
func table[K cmp.Ordered, V any](number byte, field func(*State) *sorted[K, *V], id func(*V) K, check func(*restoration, *V) error) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[V](),
		init:   func(s *State) { *field(s) = newSorted[K, *V]() },
		copy:   func(from, to *State) { *field(to) = (*field(from)).copy() },
		scan: func(s *State, yield func(any) bool) {
			(*field(s)).Scan(func(_ K, v *V) bool { return yield(v) })
		},
		inOrder: func(s *State) bool { return ascends(slices.Values((*field(s)).Values()), id) },
		read: reading(check, func(s *restoration, v *V) error {
			if _, twice := (*field(s.state)).Load(id(v), v); twice {
				return invalid("it appears twice")
			}
			return nil
		}),
	}
}

// list is a kind of few objects, kept in the order in which they came. The slice is replaced, never modified.
func list[V any](number byte, field func(*State) *[]V, check func(*restoration, *V) error) kind {
	return kind{
		number: number,
		row:    reflect.TypeFor[V](),
		init:   func(*State) {},
		copy:   func(from, to *State) { *field(to) = *field(from) },
		scan: func(s *State, yield func(any) bool) {
			for i := range *field(s) {
				if !yield(&(*field(s))[i]) {
					return
				}
			}
		},
		read: reading(check, func(s *restoration, v *V) error {
			*field(s.state) = append(*field(s.state), *v)
			return nil
		}),
	}
}

func reading[V any](check, place func(*restoration, *V) error) func(*restoration, []byte) error {
	return func(s *restoration, record []byte) error {
		v := new(V)
		if unknown, err := decode(record, v); err != nil || unknown {
			return invalid("it is malformed or from a newer release")
		}
		if check != nil {
			if err := check(s, v); err != nil {
				return err
			}
		}
		return place(s, v)
	}
}
