package journal_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/vault/audit/journal"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// model is the whole tree, in memory.
type model []tlog.Hash

func (m model) ReadHashes(indexes []int64) (out []tlog.Hash, _ error) {
	for _, x := range indexes {
		out = append(out, m[x])
	}
	return out, nil
}

func modelOf(size uint64) (m model) {
	for i := range size {
		more, _ := tlog.StoredHashes(int64(i), leaf(i), m)
		m = append(m, more...)
	}
	return m
}

func (m model) frontier(size uint64) (all [][32]byte) {
	for level, first := 63, uint64(0); level >= 0; level-- {
		if size>>level&1 == 1 {
			all, first = append(all, m[tlog.StoredHashIndex(level, int64(first>>level))]), first+1<<level
		}
	}
	return all
}

// beginsAt checks that a journal has, proves and finds all from a floor on, and nothing before.
func beginsAt(t *testing.T, j *journal.Journal, floor, size uint64) {
	t.Helper()
	if from, to := j.Gap(size); from != to || j.Floor().Leaf != floor || j.TreeSize() != size || j.Next() != size {
		t.Fatalf("a gap from %d to %d; floor %d, tree %d, next %d", from, to, j.Floor().Leaf, j.TreeSize(), j.Next())
	}
	readAll(t, j, floor, size)
	m := modelOf(size)
	for at := floor; at < size; at++ {
		want, _ := tlog.ProveRecord(int64(size), int64(at), m)
		if got, err := tlog.ProveRecord(int64(size), int64(at), j.Hashes()); err != nil || !slices.Equal(got, want) {
			t.Fatalf("the path of leaf %d: %v", at, err)
		}
		continued, _ := tlog.ProveTree(int64(size), int64(max(at, 1)), m)
		if got, err := tlog.ProveTree(int64(size), int64(max(at, 1)), j.Hashes()); err != nil || !slices.Equal(got, continued) {
			t.Fatalf("the consistency from %d: %v", at, err)
		}
	}
	for at := uint64(0); at < size && floor < size; {
		var err error
		at, err = j.Check(at, 1000)
		ok(t, err)
	}
	j.IndexBy(func([]byte) (string, bool) { return "all", true })
	if found, err := j.Lookup("all", floor, 1<<20); err != nil || uint64(len(found)) != size-floor {
		t.Fatalf("%d leaves are found: %v", len(found), err)
	}
	if floor == 0 {
		return
	}
	_, read := j.Read(floor-1, 1, 1<<20)
	_, found := j.Lookup("all", floor-1, 10)
	if !errors.Is(read, journal.ErrDropped) || !errors.Is(found, journal.ErrDropped) {
		t.Fatalf("below the floor: %v, %v", read, found)
	}
}

func TestEveryFloorKeepsTheProofs(t *testing.T) {
	const size = 21
	dir, m := t.TempDir(), modelOf(size)
	j := open(t, dir)
	fill(t, j, 0, size)
	for floor := uint64(1); floor <= size; floor++ {
		ok(t, j.Raise(floor, m.frontier(floor)))
		ok(t, j.Raise(floor-1, m.frontier(floor-1)))
		fill(t, j, 0, size) // a replay
		beginsAt(t, j, floor, size)
		ok(t, j.Rebuild())
		beginsAt(t, j, floor, size)
	}
	if _, err := tlog.ProveRecord(size, 3, j.Hashes()); !errors.Is(err, journal.ErrDropped) {
		t.Errorf("a path from below the floor: %v", err)
	}
	if j.Raise(size+1, nil) == nil {
		t.Error("a floor without a frontier")
	}
}

// TestAJournalBeginsAtAFloor, as that of a node that joins: with later records before the earlier ones.
func TestAJournalBeginsAtAFloor(t *testing.T) {
	dir, m := t.TempDir(), modelOf(60)
	j := open(t, dir)
	fill(t, j, 0, 5)
	fill(t, j, 50, 60)
	ok(t, j.Raise(37, m.frontier(37)))
	ok(t, j.Close())
	j = open(t, dir)
	if from, to := j.Gap(60); from != 37 || to != 50 {
		t.Fatalf("the gap is from %d to %d", from, to)
	}
	fill(t, j, 37, 50)
	beginsAt(t, j, 37, 60)
	var remains int
	for _, err := range journal.Remains(dir, testKey) {
		ok(t, err)
		remains++
	}
	if seen := journal.Survey(dir); remains != 23 || seen.First != 37 || seen.Leaves != 60 || seen.Damage != nil {
		t.Errorf("%d records remain, and without the key: %+v", remains, seen)
	}
}

// TestACrashWhileTheFloorRises: the new floor's file is there or not, and if it is, any of the rest may be as before.
func TestACrashWhileTheFloorRises(t *testing.T) {
	before, after, m := t.TempDir(), t.TempDir(), modelOf(300)
	j := open(t, before)
	fill(t, j, 0, 100)
	ok(t, j.Raise(10, m.frontier(10))) // which ends the first segment
	fill(t, j, 100, 300)
	beginsAt(t, j, 10, 300)
	ok(t, j.Close())
	ok(t, os.CopyFS(after, os.DirFS(before)))
	j = open(t, after)
	ok(t, j.Raise(201, m.frontier(201)))
	ok(t, j.Close())
	old, _ := filepath.Glob(filepath.Join(before, "*"))
	left, _ := filepath.Glob(filepath.Join(after, "*"))
	for undone := range 1 << len(old) {
		dir := t.TempDir()
		ok(t, os.CopyFS(dir, os.DirFS(after)))
		for i, path := range old {
			if content, _ := os.ReadFile(path); undone>>i&1 == 1 {
				ok(t, os.WriteFile(filepath.Join(dir, filepath.Base(path)), content, 0o600))
			}
		}
		j := open(t, dir)
		if now, _ := filepath.Glob(filepath.Join(dir, "*")); len(now) != len(left) || len(left) >= len(old) {
			t.Fatalf("%q are left of %q", now, old)
		}
		beginsAt(t, j, 201, 300)
	}
	ok(t, os.WriteFile(filepath.Join(before, ".00000000000000000201.floor.new"), []byte("half"), 0o600))
	beginsAt(t, open(t, before), 10, 300)

	// A floor that is damaged leaves a gap, and is set again.
	floor := filepath.Join(after, "00000000000000000201.floor")
	ok(t, os.Truncate(floor, 40))
	if _, err := journal.OpenCopy(after, testKey); !errors.Is(err, journal.ErrKey) {
		t.Errorf("a copy: %v", err)
	}
	j = open(t, after)
	if from, to := j.Gap(300); from != 0 || to != 100 {
		t.Fatalf("the gap is from %d to %d", from, to)
	}
	ok(t, j.Raise(201, m.frontier(201)))
	beginsAt(t, j, 201, 300)
}

// TestTheSegmentAtTheFloorIsHealed from the floor on.
func TestTheSegmentAtTheFloorIsHealed(t *testing.T) {
	dir, m := t.TempDir(), modelOf(20)
	j := open(t, dir)
	fill(t, j, 0, 20)
	ok(t, j.Raise(7, m.frontier(7)))
	ok(t, os.Truncate(filepath.Join(dir, "00000000000000000000.seg"), 100))
	damaged := damageAt(t, j, 9).Number
	first, end, _ := j.Extent(damaged)
	var data [][]byte
	for at := first; at < end; at++ {
		data = append(data, leaf(at))
	}
	_, err := j.Replace(damaged, first, data)
	ok(t, errors.Join(err, j.Close()))
	beginsAt(t, open(t, dir), 7, 20)
}

func TestTheDiskShrinks(t *testing.T) {
	const size, floor = 40_000, 39_000
	dir := t.TempDir()
	used := func(pattern string) (n int64) {
		paths, _ := filepath.Glob(filepath.Join(dir, pattern))
		for _, path := range paths {
			var s syscall.Stat_t
			ok(t, syscall.Stat(path, &s))
			n += s.Blocks * 512
		}
		return n
	}
	j := open(t, dir)
	ok(t, j.Fill(0, slices.Repeat([][]byte{bytes.Repeat([]byte{'e'}, 400)}, size)))
	var frontier [][32]byte
	for level, first := 63, int64(0); level >= 0; level-- {
		if floor>>level&1 == 1 {
			h, err := j.Hashes().ReadHashes([]int64{tlog.StoredHashIndex(level, first>>level)})
			ok(t, err)
			frontier, first = append(frontier, h[0]), first+1<<level
		}
	}
	all, tree := used("*"), used("tree.hashes")
	ok(t, j.Raise(floor, frontier))
	if used("*") > all/5 || used("tree.hashes") > tree/10 {
		t.Errorf("%d bytes of %d are left, and of the tree %d of %d", used("*"), all, used("tree.hashes"), tree)
	}
	if next, err := j.Check(0, size); err != nil || next != size {
		t.Errorf("checked up to %d: %v", next, err)
	}
}
