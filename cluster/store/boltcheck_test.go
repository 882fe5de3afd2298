package store_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/internal/seed"
)

// boltFile is a file as raft leaves it: it has grown, was compacted, and some of its pages are free.
func boltFile(t testing.TB, entries int) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "raft.db")
	b, err := store.OpenBolt(path)
	if err != nil {
		t.Fatal(err)
	}
	s := store.New(b, b, store.Checksum{}, nil, store.NewFault(nil))
	err = s.SetUint64([]byte("CurrentTerm"), 7)
	for i := 1; i <= entries && err == nil; i += 64 {
		var batch []*raft.Log
		for j := range 64 {
			batch = append(batch, &raft.Log{Index: uint64(i + j), Term: 7, Data: make([]byte, (i+j)*37%2000+(i/1024)*9000)})
		}
		err = s.StoreLogs(batch)
	}
	if err = errors.Join(err, s.DeleteRange(1, uint64(entries/3)), b.Close()); err != nil {
		t.Fatal(err)
	}
	return path
}

// readAll is what a start does with a file that was found good.
func readAll(path string) error {
	b, err := store.OpenBolt(path)
	if err != nil {
		return err
	}
	defer b.Close()
	s := store.New(b, b, store.Checksum{}, nil, store.NewFault(nil))
	if term, err := s.GetUint64([]byte("CurrentTerm")); err != nil || term != 7 {
		return errors.Join(err, fmt.Errorf("%w: term %d", store.ErrDamaged, term))
	}
	if err := s.SetUint64([]byte("CurrentTerm"), 7); err != nil { // bbolt looks for free pages
		return err
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	return s.Verify(first)
}

func TestAGoodFileChecks(t *testing.T) {
	for _, entries := range []int{0, 64, 2048} {
		path := boltFile(t, entries)
		if older, err := store.CheckBolt(path); older || err != nil {
			t.Errorf("%d entries: %v, %v", entries, older, err)
		}
		if err := readAll(path); err != nil {
			t.Errorf("%d entries: %v", entries, err)
		}
	}
	if older, err := store.CheckBolt(filepath.Join(t.TempDir(), "none")); older || err != nil {
		t.Errorf("no file: %v, %v", older, err)
	}
}

// TestADamagedFileIsFound, whatever is wrong with it, before bbolt can panic: a bit anywhere, or the end. What is found to be good is read without a
// panic, and gives back what was written or says that it does not.
func TestADamagedFileIsFound(t *testing.T) {
	path := boltFile(t, 448)
	good, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	random, found, silent := seed.Rand(t), 0, 0
	try := func(what string, content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		older, err := store.CheckBolt(path)
		if err == nil && !older {
			err = readAll(path)
		}
		switch {
		case err == nil && !older:
			silent++
		case err == nil || errors.Is(err, store.ErrDamaged):
			found++
		default:
			t.Errorf("%s: %v", what, err)
		}
	}
	pages := len(good) / os.Getpagesize()
	for i := range 80 {
		at := random.IntN(pages)*os.Getpagesize() + random.IntN(200) // where the structure is
		if i%2 == 0 {
			at = random.IntN(len(good))
		}
		content := append([]byte(nil), good...)
		content[at] ^= 1 << random.IntN(8)
		try(fmt.Sprintf("a bit at %d", at), content)
	}
	flipped := found
	for _, size := range []int{1, 100, 4096, 5000, 8192, len(good) / 4, len(good) / 4 &^ 4095} {
		try(fmt.Sprintf("cut to %d", size), good[:size])
	}
	if found != flipped+7 || flipped < 10 {
		t.Errorf("%d of 80 bits and %d of 7 cuts were found", flipped, found-flipped)
	}
	t.Logf("%d bits were found, %d were in what nobody reads", flipped, silent)
}
