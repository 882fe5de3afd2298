package fsm

import (
	"bytes"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"testing"
	"weak"

	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/internal/seed/property"
)

// usualKey has a different value in each field that is packed, so that a swap of two shows.
func usualKey(versions int) *Key {
	k := &Key{ID: "id", Name: "name", Algorithm: "algorithm", Class: "class", Owner: "owner", CreatedAt: 50, Revision: 60, Primary: 1}
	for i := range byte(versions) {
		k.Versions = append(k.Versions, KeyVersion{
			Version: Version(i + 1), State: StateActive, Reason: "reason", MadeBy: "device", Generation: 70,
			CreatedAt: 100 + Time(i), ActivatedAt: 200 + Time(i), ChangedAt: 300 + Time(i), ChangedIndex: 400 + uint64(i),
			Blob: bytes.Repeat([]byte{i}, 40), MAC: bytes.Repeat([]byte{^i}, 32),
		})
	}
	return k
}

func TestAStoredKeyKeepsEveryField(t *testing.T) {
	var room Key // used again and again, as in a scan
	same := func(k *Key) bool {
		p := newStoredKey(k)
		return reflect.DeepEqual(p.record(), k) && reflect.DeepEqual(p.unpack(&room), k)
	}
	fields := func(k *Key) (all []reflect.Value) {
		for _, f := range reflect.ValueOf(k).Elem().Fields() {
			all = append(all, f)
		}
		for i := range k.Versions {
			for _, f := range reflect.ValueOf(&k.Versions[i]).Elem().Fields() {
				all = append(all, f)
			}
		}
		return all
	}
	changes := []func(reflect.Value){some, reflect.Value.SetZero}
	for i := range fields(usualKey(2)) {
		for _, change := range changes {
			k := usualKey(2)
			if change(fields(k)[i]); !same(k) {
				t.Errorf("got %+v, want %+v", newStoredKey(k).record(), k)
			}
		}
	}
	property.Check(t, func(t *rapid.T) {
		k := usualKey(rapid.IntRange(1, maxPackedVersions+1).Draw(t, "versions"))
		all := fields(k)
		for _, i := range rapid.SliceOfN(rapid.IntRange(0, len(all)-1), 0, 4).Draw(t, "fields") {
			changes[rapid.IntRange(0, 1).Draw(t, "change")](all[i])
		}
		if !same(k) {
			t.Fatalf("got %+v, want %+v", newStoredKey(k).record(), k)
		}
	})
}

func TestAnUnpackedKeyLivesAsLongAsItIsHeld(t *testing.T) {
	s := newState()
	s.setKey(*usualKey(1))
	held := make([]*Key, 8)
	var readers sync.WaitGroup
	for i := range held {
		readers.Go(func() { held[i] = s.KeyRecord("name") })
	}
	readers.Wait()
	runtime.GC()
	if again := s.copy().KeyRecord("name"); slices.ContainsFunc(held, func(k *Key) bool { return k != again }) {
		t.Error("an unchanged key has two records, so the guard's decisions about it do not last")
	}
	freed := weak.Make(held[0])
	clear(held)
	if runtime.GC(); freed.Value() != nil {
		t.Error("the state keeps the key unpacked")
	}
	if got := s.KeyRecord("name"); !reflect.DeepEqual(got, usualKey(1)) {
		t.Errorf("unpacked again, it is %+v", got)
	}
}

func TestNothingKeepsTheBlobOfADestroyedVersion(t *testing.T) {
	s, k := newState(), usualKey(2)
	k.Versions[0].PublicKey = []byte("public")
	s.setKey(*k)
	next := s.Keys("", "", 1)[0]
	v := &next.Versions[0]
	blob := weak.Make(&v.Blob[0])
	v.State, v.Blob, v.MAC, v.Destruction = StateDestroying, nil, nil, &Destruction{}
	s.setKey(next)
	s.checksumNewRecords() // as after each entry
	if runtime.GC(); blob.Value() != nil {
		t.Error("the blob is still in memory")
	}
	if got := s.KeyRecord("name"); !reflect.DeepEqual(got, &next) {
		t.Errorf("got %+v, want %+v", got, next)
	}
}
