package fsm

import (
	"maps"
	"reflect"
	"slices"
)

// keyTable describes how snapshots store State.keys. The state holds each key in a packed form (storedKey), but a snapshot holds it as a
// plain Key.
var keyTable = kind{
	number: keyKind,
	row:    reflect.TypeFor[Key](),
	init:   func(s *State) { s.keys = newSorted[KeyName, *storedKey]() },
	copy:   func(from, to *State) { to.keys = from.keys.copy() },
	scan: func(s *State, yield func(any) bool) { // the callback takes any because all tables share this signature
		s.scanKeys(func(_ KeyName, k *Key) bool { return yield(k) })
	},
	read: reading((*restoration).restoreKey, func(s *restoration, k *Key) error {
		stored := newStoredKey(k)
		// Compute the checksum by encoding the key again, and not from the snapshot's bytes. The snapshot may have encoded the same key
		// differently, which would later make the key look damaged.
		stored.setSum(s.state.scratchFrame.sumOfKey(k))
		if _, twice := s.state.keys.Load(k.Name, stored); twice {
			return invalid("it appears twice")
		}
		s.state.byName.set(stored)
		return nil
	}),
}

// scanKeys calls visit for each key that is not destroyed, in order of name. The Key and its Versions are reused, so they are valid only
// until visit returns. To retain a key, get it from KeyRecord.
func (s *State) scanKeys(visit func(KeyName, *Key) bool) { s.scanKeysFrom("", visit) }

// scanKeysFrom is like scanKeys, but skips the names that sort before first.
func (s *State) scanKeysFrom(first KeyName, visit func(KeyName, *Key) bool) {
	var room Key
	defer room.clearAfterScan()
	visited := 0
	s.keys.Ascend(first, func(name KeyName, p *storedKey) bool {
		visited++
		return visit(name, p.unpack(&room)) && (!s.sampled || visited < sampledKeys)
	})
}

// Algorithms lists the algorithms of the keys that are not destroyed, in order.
func (s *State) Algorithms() []string {
	found := map[string]bool{}
	s.keys.Scan(func(_ KeyName, k *storedKey) bool {
		found[k.algorithm()] = true
		return true
	})
	return slices.Sorted(maps.Keys(found))
}

// clearAfterScan zeroes the Key that a scan reuses for every record. This exposes code that wrongly keeps a pointer to that Key after the
// scan: such code then fails even in a test that has only one key.
func (k *Key) clearAfterScan() {
	clear(k.Versions)
	*k = Key{}
}
