package node

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/savedsettings"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/archive"
	"github.com/conclave-vault/conclave/vault/audit/journal"
)

// archivedAll waits until the archive has all of a node's events.
func (w *world) archivedAll(p *process) {
	w.t.Helper()
	dir := w.archiveOf(p.id)
	w.within(time.Minute, "the archive has every event", func() bool { return journal.Survey(archive.EventsIn(dir)).Leaves == size(p) })
}

func TestARestoreReadsAnArchivesDirectory(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(0, "n1")
		first := w.unsealed(1)
		w.archivedAll(first)
		root := filepath.Join(w.dir, "archive")
		stale := filepath.Join(root, "former-00000000")
		export := filepath.Join(w.dir, "stale.jsonl")
		w.must(os.CopyFS(stale, os.DirFS(w.archiveOf("n1"))))
		w.must(os.Mkdir(filepath.Join(root, "lost+found"), 0o700))
		w.exportLog(first, export)
		w.create(first, "stolen", hsm.Ed25519)
		saved, _ := w.save(first)
		time.Sleep(time.Second) // of the bubble's clock
		_, err := w.change(w.ctx(), first, request(), "stolen", fsm.ActionCompromise)
		w.must(err)
		w.archivedAll(first)
		w.stop("n1")

		if k, _ := w.restored(saved, []string{root}, true).Key("stolen"); k.Versions[0].State != fsm.StateCompromised {
			t.Errorf("the stolen key is %s", k.Versions[0].State)
		}
		for _, keys := range [][]*datakey.Key{nil, {first.rest.Logs}} {
			var said strings.Builder
			r, err := recovery.Open(w.spare(), saved, []string{root, stale, export}, narrate.To(&said), keys...)
			w.must(err)
			w.must(r.Close())
			if strings.Count(said.String(), "ends before the backup") != 3 {
				t.Errorf("with three older logs: %s", &said)
			}
		}

		deposits, err := filepath.Glob(filepath.Join(archive.EventsIn(w.archiveOf("n1")), "*.sealed"))
		w.must(err)
		for _, file := range deposits {
			w.must(os.Remove(file))
		}
		for log, want := range map[string]string{root: "name each of the others", t.TempDir(): "not an archive"} {
			if _, err := recovery.Open(w.spare(), saved, []string{log}, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("want %q: %v", want, err)
			}
		}
	})
}

func TestARestoreReadsABackupDirectory(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(0, "n1")
		first := w.unsealed(1)
		older, _ := w.save(first)
		w.create(first, "stolen", hsm.Ed25519)
		saved, events := w.save(first)
		time.Sleep(time.Second) // of the bubble's clock
		_, err := w.change(w.ctx(), first, request(), "stolen", fsm.ActionCompromise)
		w.must(err)
		restrictions := w.saveRestrictions(first, events)
		newer, _ := w.save(first)
		w.archivedAll(first)
		w.stop("n1")
		w.must(os.CopyFS(filepath.Join(filepath.Dir(older), "archive"), os.DirFS(filepath.Join(w.dir, "archive"))))

		for _, file := range []string{older, restrictions} {
			if k, _ := w.restored(saved, []string{filepath.Dir(file)}, true).Key("stolen"); k.Versions[0].State != fsm.StateCompromised {
				t.Errorf("with the directory of %s, the stolen key is %s", file, k.Versions[0].State)
			}
		}
		w.must(os.Truncate(restrictions, 100))
		_, err = recovery.Open(w.spare(), saved, []string{filepath.Dir(restrictions)}, nil)
		if err == nil || !strings.Contains(err.Error(), "may have later revocations") {
			t.Errorf("a damaged file: %v", err)
		}
		r, err := recovery.Open(w.spare(), saved, []string{filepath.Dir(newer)}, nil)
		w.must(err)
		if _, err := r.Propose(w.ctx(), "a fire", false, false); err == nil || !strings.Contains(err.Error(), "has a later state") {
			t.Errorf("a newer backup: %v", err)
		}
		w.must(r.Close())
	})
}

// After a recovery, an archive has folders of an epoch other than the backup's.
func TestARestoreReadsAnArchiveOfSeveralEpochs(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(0, "n1")
		first := w.unsealed(1)
		before, _ := w.save(first)
		w.archivedAll(first)
		w.stop("n1")
		root := filepath.Join(w.dir, "archive")
		w.must(os.CopyFS(filepath.Join(root, "former-00000000"), os.DirFS(w.archiveOf("n1"))))
		s := w.survivor("n1")
		r, err := s.Request("a test", true)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)
		again := w.start("n1")
		w.leader()
		after, _ := w.save(again)
		w.archivedAll(again)
		w.stop("n1")
		if got := w.restored(after, []string{root}, true).Cluster().Epoch; got != signed.Epoch+1 {
			t.Errorf("the newer backup begins epoch %d after %d", got, signed.Epoch)
		}
		if got := w.asked(w.spare(), before, []string{root}, true, false).Begin.Epoch; got != signed.Epoch+1 {
			t.Errorf("the older backup asks for epoch %d after %d", got, signed.Epoch)
		}
	})
}

func TestABackupHasTheSettingsOfTheNodesThatAnswer(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.apiNames = []string{"vault.example.test"}
		first := w.unsealed(3)
		w.stop("n3")
		w.leader()
		saved, _ := w.save(first)
		content, err := os.ReadFile(saved)
		w.must(err)
		if bytes.Contains(content, []byte("vault.example.test")) {
			t.Error("the settings are not encrypted")
		}
		cfg := w.spare()
		cfg.API.Names = nil
		answers := w.answerFiles(w.asked(cfg, saved, nil, true, false))
		var said strings.Builder
		r, err := recovery.Open(cfg, saved, nil, narrate.To(&said))
		w.must(err)
		w.must(errors.Join(w.restore(r, answers), r.Close()))
		if !strings.Contains(said.String(), `api.names: was ["vault.example.test"], is not set`) {
			t.Errorf("the restore says: %s", &said)
		}
		kept := savedsettings.Parse(savedsettings.Kept(cfg.DataDir, time.Now()))
		if kept == nil || len(kept.Nodes) != 2 || kept.Nodes["n2"]["seal"] != `"ceremony"` {
			t.Errorf("joining nodes would get %+v", kept)
		}
	})
}
