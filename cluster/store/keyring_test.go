package store_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/clustertest"
	"github.com/conclave-vault/conclave/cluster/store"
)

func ok[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func keyring(t testing.TB, d store.Device) *store.Keyring {
	t.Helper()
	return ok(store.OpenKeyring(t.Context(), d))(t)
}

var anEntry = store.Record{Kind: store.KindLog, Index: 7, Term: 2, Type: raft.LogCommand}

func TestASealBindsKindIndexAndTerm(t *testing.T) {
	device, text := clustertest.NewDevice(), []byte("payments/eu")
	sealed := ok(keyring(t, device).Seal(anEntry, text))(t)
	k := keyring(t, device) // the next process
	if got, err := k.Open(anEntry, sealed); err != nil || !bytes.Equal(got, text) || bytes.Contains(sealed, text) || len(sealed) != len(text)+k.Overhead() {
		t.Fatalf("%q, %v", got, err)
	}
	for what, move := range map[string]func(*store.Record){
		"kind": func(r *store.Record) { r.Kind = store.KindSnapshot }, "index": func(r *store.Record) { r.Index++ }, "term": func(r *store.Record) { r.Term++ },
		"type": func(r *store.Record) { r.Type = raft.LogConfiguration }, "key": func(r *store.Record) { r.Key = "x" },
	} {
		r := anEntry
		move(&r)
		if _, err := k.Open(r, sealed); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("another %s: %v", what, err)
		}
	}
	for i := range sealed {
		changed := bytes.Clone(sealed)
		changed[i] ^= 1
		for _, b := range [][]byte{changed, sealed[:i]} {
			if _, err := k.Open(anEntry, b); !errors.Is(err, store.ErrDamaged) {
				t.Errorf("byte %d: %v", i, err)
			}
		}
	}
	device.Before = func(string) error { return errDisk }
	if _, err := k.Open(anEntry, ok(k.Seal(anEntry, text))(t)); err != nil {
		t.Errorf("a running process needs its device: %v", err)
	}
}

// TestAWrongTokenIsNoDamage, because damage is healed by discarding the file. A file of an epoch that the token has destroyed is of no use to anybody.
func TestAWrongTokenIsNoDamage(t *testing.T) {
	device := clustertest.NewDevice()
	k, old := keyring(t, device), device.Copy()
	first := ok(k.Seal(anEntry, nil))(t)
	if fresh, err := k.Advance(t.Context()); err != nil || !fresh || !k.Stale(first) || k.Retire(t.Context()) != nil {
		t.Fatalf("a roll: %t, %v", fresh, err)
	}
	second := ok(k.Seal(anEntry, nil))(t)
	gone := device.Copy()
	away := keyring(t, gone)
	gone.Before = func(string) error { return errDisk }
	k.Forget()
	for what, c := range map[string]struct {
		k      *store.Keyring
		sealed []byte
		want   error
	}{
		"another node's token": {keyring(t, clustertest.NewDevice()), first, store.ErrToken},
		"an old token":         {keyring(t, old), second, store.ErrToken},
		"a device that fails":  {away, second, errDisk},
		"an old file":          {keyring(t, device), first, store.ErrDamaged},
		"a forgotten key":      {k, first, store.ErrDamaged},
	} {
		if _, err := c.k.Open(anEntry, c.sealed); !errors.Is(err, c.want) || errors.Is(err, store.ErrDamaged) != (c.want == store.ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

const chunk = 64 << 10

func saveSnapshot(t testing.TB, s *store.Snapshots, index uint64, content []byte) string {
	t.Helper()
	_, addresses := raft.NewInmemTransport("")
	sink := ok(s.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, addresses))(t)
	ok(io.Copy(sink, bytes.NewReader(content)))(t)
	if err := errors.Join(sink.Close(), sink.Close()); err != nil || s.Writing() {
		t.Fatalf("still writing, or %v", err)
	}
	return sink.ID()
}

// TestSnapshotsHaveTheirClearSize, which raft tells the node that it sends one to.
func TestSnapshotsHaveTheirClearSize(t *testing.T) {
	s := store.NewSnapshots(raft.NewInmemSnapshotStore(), keyring(t, clustertest.NewDevice()), store.NewFault(nil))
	for _, size := range []int{0, 1, chunk - 1, chunk, chunk + 1, 3 * chunk, 3*chunk + 200} {
		content := bytes.Repeat([]byte("payments/eu"), size)[:size]
		meta, r, err := s.Open(saveSnapshot(t, s, 5, content))
		if err != nil {
			t.Fatal(err)
		}
		if got := ok(io.ReadAll(r))(t); !bytes.Equal(got, content) || meta.Size != int64(size) || ok(s.List())(t)[0].Size != int64(size) {
			t.Errorf("%d bytes come back as %d, and are said to be %d", size, len(got), meta.Size)
		}
	}
}

// forged is a store whose content and description somebody has changed, with their checksums.
type forged struct {
	raft.SnapshotStore
	change func(*raft.SnapshotMeta, []byte) []byte
}

func (f forged) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := f.SnapshotStore.Open(id)
	if err != nil {
		return nil, nil, err
	}
	own := *meta
	content, err := io.ReadAll(r)
	return &own, io.NopCloser(bytes.NewReader(f.change(&own, content))), err
}

func readForged(t testing.TB, k *store.Keyring, content []byte, change func(*raft.SnapshotMeta, []byte) []byte) ([]byte, error) {
	s := store.NewSnapshots(forged{raft.NewInmemSnapshotStore(), change}, k, store.NewFault(nil))
	_, r, err := s.Open(saveSnapshot(t, s, 5, content))
	if err != nil {
		t.Fatal(err)
	}
	return io.ReadAll(r)
}

func TestAForgedSnapshotDoesNotOpen(t *testing.T) {
	k := keyring(t, clustertest.NewDevice())
	n := chunk + k.Overhead()
	for what, change := range map[string]func(*raft.SnapshotMeta, []byte) []byte{
		"cut behind a chunk": func(_ *raft.SnapshotMeta, b []byte) []byte { return b[:n] },
		"chunks swapped":     func(_ *raft.SnapshotMeta, b []byte) []byte { return slices.Concat(b[n:2*n], b[:n], b[2*n:]) },
		"a chunk left out":   func(_ *raft.SnapshotMeta, b []byte) []byte { return slices.Concat(b[:n], b[2*n:]) },
		"a byte more":        func(_ *raft.SnapshotMeta, b []byte) []byte { return append(b, 0) },
		"another index":      func(m *raft.SnapshotMeta, b []byte) []byte { m.Index++; return b },
		"another term":       func(m *raft.SnapshotMeta, b []byte) []byte { m.Term++; return b },
		"another voter": func(m *raft.SnapshotMeta, b []byte) []byte {
			m.Configuration.Servers = []raft.Server{{ID: "x"}}
			return b
		},
	} {
		if _, err := readForged(t, k, make([]byte, 2*chunk+9), change); !errors.Is(err, store.ErrDamaged) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestASnapshotOfAnotherTokenStays(t *testing.T) {
	dir, k := t.TempDir(), keyring(t, clustertest.NewDevice())
	aside := func(path string, why error) error { t.Errorf("%s is put aside: %v", path, why); return nil }
	files := ok(store.OpenSnapshots(dir, 2, k, hclog.NewNullLogger(), aside))(t)
	id := saveSnapshot(t, store.NewSnapshots(files, k, store.NewFault(nil)), 5, []byte("payments/eu"))
	if _, err := store.OpenSnapshots(dir, 2, keyring(t, clustertest.NewDevice()), hclog.NewNullLogger(), aside); !errors.Is(err, store.ErrToken) {
		t.Errorf("with another token: %v", err)
	}
	if err := files.Remove(id); err != nil || len(ok(os.ReadDir(filepath.Join(dir, "snapshots")))(t)) != 0 {
		t.Errorf("it is not removed: %v", err)
	}
}

// FuzzSealedSnapshot: whatever a file holds, nothing comes out of it but what was sealed. The chunks are records, so this covers Keyring.Open.
func FuzzSealedSnapshot(f *testing.F) {
	k := keyring(f, clustertest.NewDevice())
	f.Add([]byte{}, uint16(0))
	f.Add([]byte{2, 0, 0, 0, 1}, uint16(70))
	f.Fuzz(func(t *testing.T, other []byte, at uint16) {
		got, err := readForged(t, k, []byte("state"), func(_ *raft.SnapshotMeta, b []byte) []byte {
			i := int(at) % (len(b) + 1)
			return slices.Concat(b[:i], other, b[min(len(b), i+len(other)):])
		})
		if err == nil && string(got) != "state" || err != nil && len(got) != 0 {
			t.Errorf("%q, %v", got, err)
		}
	})
}
