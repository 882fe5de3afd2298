package node

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/store"
	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release/releasetest"
)

// TestANodeNotesItsFeatureLevel: the note is how an older release recognises the directory, also as --log of a restore.
func TestANodeNotesItsFeatureLevel(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		saved, _ := w.save(first)
		dir := w.config("n1").DataDir
		note := filepath.Join(dir, datadir.NotesDir, "feature-level")
		w.within(time.Minute, "the level is noted", func() bool {
			text, err := os.ReadFile(note)
			return err == nil && string(text) == string(store.WithSum(fmt.Append(nil, first.replica.State().FeatureLevel())))
		})
		w.stop("n1")
		w.must(os.WriteFile(note, store.WithSum(fmt.Append(nil, fsm.FeatureLevel+1)), 0o600))
		before := filesIn(t, dir)
		_, err := recovery.Open(w.spare(), saved, []string{dir}, nil)
		releasetest.Refused(t, "the directory as --log", err, nil)
		if after := filesIn(t, dir); !maps.Equal(before, after) {
			t.Errorf("the directory had %v, and has %v", before, after)
		}
		w.must(os.Remove(note))
		w.start("n1")
		w.settled()
	})
}
