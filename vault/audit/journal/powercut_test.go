package journal_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/seed/powercut"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// The segment and the tree's file lose their unsynced data independently.
func TestAPowerCutKeepsSyncedEvents(t *testing.T) {
	random := seed.Rand(t)
	for _, synced := range []uint64{0, 1 + random.Uint64N(40)} {
		dir := t.TempDir()
		read := func(name string) []byte {
			content, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil && !errors.Is(err, os.ErrNotExist) {
				t.Fatal(err)
			}
			return content
		}
		const tree = "tree.hashes"
		records := segment.Name(0, 0)
		j := open(t, dir)
		fill(t, j, 0, synced)
		durable := map[string]int{records: len(read(records)), tree: len(read(tree))}
		written := synced + 20
		for i := synced; i < written; i++ {
			if err := j.Append(i, leaf(i)); err != nil {
				t.Fatal(err)
			}
		}
		trees := powercut.PossibleContents(random, read(tree), durable[tree])
		for _, image := range powercut.PossibleContents(random, read(records), durable[records]) {
			after := t.TempDir()
			for name, content := range map[string][]byte{records: image, tree: trees[random.IntN(len(trees))]} {
				if err := os.WriteFile(filepath.Join(after, name), content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			restarted := open(t, after)
			readAll(t, restarted, 0, synced)
			fill(t, restarted, 0, written) // raft replays its log
			again := open(t, after)
			readAll(t, again, 0, written)
			for at := uint64(0); at < written; at++ {
				if next, err := again.Check(at, 1); err != nil || next != at+1 {
					t.Fatalf("the tree at leaf %d: %d, %v", at, next, err)
				}
			}
		}
	}
}
