package journal_test

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCutMakesRoomForAnotherHistory(t *testing.T) {
	for _, size := range []uint64{0, 1, 7} {
		dir := t.TempDir()
		j := open(t, dir)
		fill(t, j, 0, size)
		if err := j.Fill(size, [][]byte{[]byte("dropped"), []byte("dropped too")}); err != nil {
			t.Fatal(err)
		}
		// A gap starts a second segment. The second round is the repetition after a crash.
		fill(t, j, 20, 22)
		for range 2 {
			if err := j.Cut(size); err != nil || j.Next() != size || j.TreeSize() != size {
				t.Fatalf("cut to %d: %d records, %d hashes, %v", size, j.Next(), j.TreeSize(), err)
			}
			fill(t, j, size, 10)
			j = open(t, dir)
			readAll(t, j, 0, 10)
			if next, err := j.Check(0, 100); err != nil || next != 10 {
				t.Errorf("cut to %d: the tree is right up to %d: %v", size, next, err)
			}
		}
		if kept, err := os.ReadDir(filepath.Join(dir, "evidence")); err != nil || len(kept) < 2 {
			t.Errorf("cut to %d: the evidence is %v, %v", size, kept, err)
		}
	}
}
