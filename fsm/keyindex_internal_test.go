package fsm

import (
	"fmt"
	"hash/maphash"
	"maps"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/tidwall/btree"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
)

func keyNumber(i int) KeyName { return KeyName(fmt.Sprintf("payments/key-%06d", i)) }

// TestKeyIndex: the working index and copies of it, written in any order, each against a map of its own; also where many tags are equal, or all.
// A copy finds what was there when it was made, as it has changed it since.
func TestKeyIndex(t *testing.T) {
	for _, mask := range []uint64{^uint64(0), 0x1f, 0xf << 30, 0} {
		t.Run(fmt.Sprintf("%#x", mask), func(t *testing.T) {
			property.Check(t, func(t *rapid.T) {
				x := newKeyIndex()
				full := x.places.tag
				x.places.tag = func(name KeyName) uint64 { return full(name) & mask }
				indexes, models := []*keyIndex{x}, []map[KeyName]*storedKey{{}}
				for range rapid.IntRange(1, 300).Draw(t, "steps") {
					i := rapid.IntRange(0, len(indexes)-1).Draw(t, "of")
					if len(indexes) < 8 && rapid.IntRange(0, 9).Draw(t, "what") == 0 {
						indexes, models = append(indexes, indexes[i].copy()), append(models, maps.Clone(models[i]))
						continue
					}
					k := &storedKey{name: keyNumber(rapid.IntRange(0, 99).Draw(t, "name"))}
					if rapid.IntRange(0, 4).Draw(t, "gone") == 0 {
						indexes[i].delete(k.name)
						delete(models[i], k.name)
						continue
					}
					indexes[i].set(k)
					if i == 0 || models[i][k.name] != nil {
						models[i][k.name] = k
					}
				}
				for i, x := range indexes {
					for n := range 100 {
						if got := x.get(keyNumber(n)); got != models[i][keyNumber(n)] {
							t.Fatalf("index %d: %s is %p, want %p", i, keyNumber(n), got, models[i][keyNumber(n)])
						}
					}
				}
			})
		})
	}
}

// TestKeyIndexGrowsBesideReaders: copies, as published states have them, are read while keys are added and changed.
func TestKeyIndexGrowsBesideReaders(t *testing.T) {
	const batches, size = 50, 400
	x := newKeyIndex()
	var readers sync.WaitGroup
	keys := make([]*storedKey, 0, batches*size)
	for range batches {
		for range size {
			keys = append(keys, &storedKey{name: keyNumber(len(keys))})
			x.set(keys[len(keys)-1])
		}
		published, want, next := x.copy(), keys[:len(keys):len(keys)], keyNumber(len(keys))
		readers.Go(func() {
			for i, k := range want {
				if got := published.get(k.name); got != k {
					t.Errorf("the index after %d keys: number %d is %p, want %p", len(want), i, got, k)
					return
				}
			}
			if k := published.get(next); k != nil {
				t.Errorf("the index after %d keys has %s too", len(want), k.name)
			}
		})
		x.set(&storedKey{name: keys[0].name}) // which no copy sees
		x.set(keys[0])
	}
	readers.Wait()
}

// BenchmarkKeyIndex is why there is an index: it compares finding one of 100 000 keys (a million with CONCLAVE_LONG=1) by it, in a B-tree of names, and in one
// of hashes of names. Each is copied after 64 keys, as states are.
func BenchmarkKeyIndex(b *testing.B) {
	n := 100_000
	if os.Getenv("CONCLAVE_LONG") == "1" {
		n = 1_000_000
	}
	keys, wanted := make([]*storedKey, n), make([]KeyName, 1<<17)
	name := func(i int) KeyName { return KeyName(fmt.Sprintf("payments/region-%02d/key-%08d", i%20, i)) }
	for i := range keys {
		keys[i] = &storedKey{name: name(i)}
	}
	for i := range wanted {
		wanted[i] = name(i * 7919 % n)
	}
	seed := maphash.MakeSeed()
	hash := func(name KeyName) uint64 { return maphash.String(seed, string(name)) }
	index, names, hashes := newKeyIndex(), new(btree.Map[KeyName, *storedKey]), new(btree.Map[uint64, *storedKey])
	for _, way := range []struct {
		name string
		set  func(*storedKey)
		copy func()
		get  func(KeyName) *storedKey
	}{
		{"index", func(k *storedKey) { index.set(k) }, func() { index.copy() }, func(name KeyName) *storedKey { return index.get(name) }},
		{"names", func(k *storedKey) { names.Set(k.name, k) }, func() { names.Copy() },
			func(name KeyName) *storedKey { k, _ := names.Get(name); return k }},
		{"hashes", func(k *storedKey) { hashes.Set(hash(k.name), k) }, func() { hashes.Copy() },
			func(name KeyName) *storedKey { k, _ := hashes.Get(hash(name)); return k }},
	} {
		start := time.Now()
		for i, k := range keys {
			way.set(k)
			if i%64 == 63 {
				way.copy()
			}
		}
		set := float64(time.Since(start)) / float64(n)
		b.Run(way.name, func(b *testing.B) {
			for i := 0; b.Loop(); i++ {
				if k := way.get(wanted[i%len(wanted)]); k.name != wanted[i%len(wanted)] {
					b.Fatal(k.name)
				}
			}
			b.ReportMetric(set, "ns/set")
		})
	}
}
