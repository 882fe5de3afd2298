package fsm

import (
	"maps"
	"reflect"
	"slices"
)

// keyTable describes how snapshots store State.keys. Its records are unpacked keys.
var keyTable = kind{
	number: keyKind,
	row:    reflect.TypeFor[Key](),
	init:   func(s *State) { s.keys = newSorted[KeyName, *storedKey]() },
	copy:   func(from, to *State) { to.keys = from.keys.copy() },
	scan: func(s *State, yield func(any) bool) { // any is the type of the rows of a kind
		s.scanKeys(func(_ KeyName, k *Key) bool { return yield(k) })
	},
	read: reading((*restoration).restoreKey, func(s *restoration, k *Key) error {
		stored := storeKey(k)
		// The checksum comes from a fresh encoding, because a snapshot that encodes the record differently must not make it look
		// damaged.
		stored.setSum(s.state.scratchFrame.sumOfKey(k))
		if _, twice := s.state.keys.Load(k.Name, stored); twice {
			return invalid("it appears twice")
		}
		s.state.byName.set(stored)
		return nil
	}),
}

// scanKeys visits the keys that are not destroyed, by name. A key and its Versions are valid only until visit returns.
// To keep a key, get it from KeyRecord.
func (s *State) scanKeys(visit func(KeyName, *Key) bool) { s.scanKeysFrom("", visit) }

// scanKeysFrom is scanKeys, starting at a name.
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

// clearAfterScan clears the Key that a scan reuses for every record. Code that wrongly keeps a pointer to it then fails even in a test with
// a single key.
func (k *Key) clearAfterScan() {
	clear(k.Versions)
	*k = Key{}
}
