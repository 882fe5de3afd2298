package fsm

import (
	"cmp"
	"math/bits"

	"github.com/tidwall/btree"
)

// sorted is a btree.Map as the state has it. It is an interface for the sake of the compiler: a package that knows State knows the types of its fields, and compiles every method of
// the generic ones again. With btree.Map in the state that was the whole of that package, a second of work in each of ours that reads a key.
type sorted[K cmp.Ordered, V any] interface {
	Get(K) (V, bool)
	Set(K, V) (V, bool)
	Load(K, V) (V, bool) // Set, faster for what comes in order
	Delete(K) (V, bool)
	Len() int
	Min() (K, V, bool)
	PopMin() (K, V, bool)
	Scan(func(K, V) bool)
	Ascend(K, func(K, V) bool)
	Keys() []K
	Values() []V
	copy() sorted[K, V] // in no time: the two share what neither changes
}

type sortedMap[K cmp.Ordered, V any] struct{ btree.Map[K, V] }

func newSorted[K cmp.Ordered, V any]() sorted[K, V] { return new(sortedMap[K, V]) }

func (t *sortedMap[K, V]) copy() sorted[K, V] { return &sortedMap[K, V]{*t.Copy()} }

func (t *sortedMap[K, V]) Set(key K, value V) (V, bool) {
	old, replaced := t.Map.Set(key, value)
	if rank, due := trimmedAt(t.Len()); due && !replaced {
		k, v, _ := t.GetAt(rank)
		t.Map.Set(k, v)
	}
	return old, replaced
}

// trimmedAt returns the rank of an item that is to be set again, unchanged, when a tree has grown to a size.
//
// When the library splits a leaf, the left half keeps the whole array. Ids and dates ascend, so nothing is added to that half, and the
// tree takes up to three times the memory of its items. Setting an item copies its leaf into an array of the right size.
// The ranks cover the whole tree before it has grown by half.
func trimmedAt(size int) (rank int, due bool) {
	const small, every, leastLeaf = 1 << 10, 4, 32
	if size < small || size%every != 0 {
		return 0, false
	}
	rank = size / every * leastLeaf % (1 << bits.Len(uint(size)))
	return rank, rank < size
}

// sortedDues is the same for the schedule, whose entries are their own keys.
type sortedDues interface {
	Get(dueEntry) (dueEntry, bool)
	Set(dueEntry) (dueEntry, bool)
	Load(dueEntry) (dueEntry, bool)
	Delete(dueEntry) (dueEntry, bool)
	Ascend(dueEntry, func(dueEntry) bool)
	Len() int
	GetAt(int) (dueEntry, bool)
	copy() sortedDues
}

type schedule struct{ *btree.BTreeG[dueEntry] }

func newSchedule() sortedDues {
	return schedule{btree.NewBTreeGOptions(func(a, b dueEntry) bool { return a.compare(b) < 0 }, btree.Options{NoLocks: true})}
}

func (t schedule) Set(e dueEntry) (dueEntry, bool) {
	old, replaced := t.BTreeG.Set(e)
	if rank, due := trimmedAt(t.Len()); due && !replaced {
		same, _ := t.GetAt(rank)
		t.BTreeG.Set(same)
	}
	return old, replaced
}

func (t schedule) copy() sortedDues { return schedule{t.Copy()} }
