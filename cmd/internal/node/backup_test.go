package node

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"io"
	"iter"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// TestANodeSavesBackups: as its configuration says, with what was restricted since within a minute, and every node's status shows it.
func TestANodeSavesBackups(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		dir := t.TempDir()
		w.backups = map[fsm.NodeID]config.Backup{"n2": {Every: time.Hour, Directory: dir, Keep: 1}}
		first := w.unsealed(2)
		there := func(suffix string) (m backup.Manifest) {
			found, err := filepath.Glob(filepath.Join(dir, "conclave-n2-*"+suffix))
			w.must(err)
			if len(found) == 1 {
				f, err := backup.Open(found[0])
				w.must(err)
				m = f.Manifest()
				w.must(f.Close())
			}
			return m
		}
		w.within(time.Minute, "there is a backup", func() bool { return there(".backup").Index > 0 })
		w.create(first, "pay", hsm.Ed25519)
		_, err := w.change(w.ctx(), first, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		w.within(time.Minute, "the suspension is beside it", func() bool { return there(".restrictions").Since == there(".backup").Log.Size })
		if b := w.statusOf("n2").Backup; b == nil || b.Index != there(".backup").Index || b.Error != "" {
			t.Errorf("the status says %+v", b)
		}
	})
}

// TestNobodyRestoresWhatAStrangerWrote: a backup's keys are encrypted for the custodians, which anybody can do who has seen one. So its writer must be a node that they signed for.
func TestNobodyRestoresWhatAStrangerWrote(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.settled()
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		w.must(err)
		events := func(uint64) iter.Seq2[[]byte, error] {
			return func(yield func([]byte, error) bool) {
				all, err := first.journal.Read(0, 1000, 1<<20)
				w.must(err)
				for _, r := range all {
					yield(r.Data, nil)
				}
			}
		}
		saved := filepath.Join(t.TempDir(), "made up")
		w.must(wholefile.Write(saved, func(out io.Writer) error {
			_, err := backup.Write(out, backup.Source{State: first.replica.State(), Log: events, Node: "n1", Identity: key, Software: "x", Now: time.Now()})
			return err
		}))
		if r, err := recovery.Open(w.spare(), saved, nil, nil); err == nil || !strings.Contains(err.Error(), "anybody could have made it") {
			t.Errorf("it is opened: %v, %v", r, err)
		}
	})
}
