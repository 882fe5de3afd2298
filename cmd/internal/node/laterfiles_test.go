package node

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/narrate"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

const (
	lossNote = "Later keys and changes are lost on purpose"
	riskNote = "Later keys and changes may be lost"
)

// filesAround creates a key, and returns the contents of backups and companions from before and after that.
func (w *world) filesAround(p *process) map[string][]byte {
	w.t.Helper()
	read := func(path string) []byte {
		content, err := os.ReadFile(path)
		w.must(err)
		return content
	}
	var older, increment bytes.Buffer
	m, base, err := p.vault.Backups.SaveBase(w.ctx(), &older)
	w.must(err)
	w.create(p, "in-both", hsm.Ed25519)
	chosen, _ := w.save(p)
	files := map[string][]byte{"older": older.Bytes(), "chosen": read(chosen), "junk": []byte("junk")}
	files["restrictions before"] = read(w.saveRestrictions(p, m.Log.Size))
	w.create(p, "orders", hsm.Ed25519)
	_, err = p.vault.Backups.SaveIncrement(w.ctx(), &increment, base)
	w.must(err)
	later, events := w.save(p)
	files["increment"], files["later"] = increment.Bytes(), read(later)
	files["restrictions"] = read(w.saveRestrictions(p, m.Log.Size))
	w.create(p, "last", hsm.Ed25519)
	files["restrictions of later"] = read(w.saveRestrictions(p, events))
	files["damaged"] = bytes.Clone(files["later"])
	files["damaged"][bytes.Index(files["later"], []byte("state.age"))+500] ^= 1
	files["truncated"] = files["later"][:len(files["later"])/2]
	return files
}

// folderWith writes the named contents to a new folder.
func (w *world) folderWith(contents map[string][]byte, names map[string]string) string {
	w.t.Helper()
	dir := w.t.TempDir()
	for name, content := range names {
		w.must(os.WriteFile(filepath.Join(dir, name), contents[content], 0o600))
	}
	return dir
}

func TestARestoreIsComparedWithTheFilesAtHand(t *testing.T) {
	t.Parallel()
	var foreign []byte
	inWorld(t, func(w *world) {
		foreign = w.filesAround(w.unsealed(1))["later"]
	})
	inWorld(t, func(w *world) {
		contents := w.filesAround(w.unsealed(1))
		contents["foreign"] = foreign
		type files = map[string]string
		for name, c := range map[string]struct {
			beside, configured, logged files
			linked, refused            bool
			says                       string
		}{
			"only earlier files": {beside: files{"a.backup": "older", "a.restrictions": "restrictions before", "b.backup": "chosen"}},
			"another cluster":    {beside: files{"a.backup": "foreign"}},
			"junk":               {beside: files{"a.backup": "junk"}, says: "a.backup was not compared"},
			"a damaged backup":   {beside: files{"a.backup": "damaged"}, says: "a.backup was not compared"},
			"an older backup's increment": {
				beside: files{"a.backup": "older", "a.increment": "increment", "a.restrictions": "restrictions"}, refused: true,
				says: "a.increment has a later state",
			},
			"a good backup after bad ones": {
				beside: files{"a.backup": "junk", "b.backup": "damaged", "c.backup": "later"}, refused: true, says: "c.backup has a later state",
			},
			"a record of later keys": {beside: files{"a.restrictions": "restrictions"}, refused: true, says: "a.restrictions shows that keys"},
			"behind a link":          {beside: files{"a.backup": "later"}, linked: true, refused: true, says: "a.backup has a later state"},
			"backup.directory":       {configured: files{"a.backup": "later"}, refused: true, says: "a.backup has a later state"},
			"--log": {
				logged: files{"a.backup": "later", "a.restrictions": "restrictions of later"}, refused: true, says: "cannot be replayed on this one",
			},

			"another suffix":           {beside: files{"tuesday.bak": "later"}, refused: true, says: "tuesday.bak has a later state"},
			"no suffix":                {configured: files{"tuesday": "later"}, refused: true, says: "tuesday has a later state"},
			"a renamed increment":      {beside: files{"a.inc": "increment"}, refused: true, says: "and pass this file with --log"},
			"a renamed record of keys": {beside: files{"a.old": "restrictions"}, refused: true, says: "a.old shows that keys"},
			"other files":              {beside: files{"notes.txt": "junk", "empty": "", "a.bak": "older", "b.bak": "foreign"}},
			"a node's unfinished file": {beside: files{".a.backup.new": "truncated"}},
			"a truncated copy":         {beside: files{"a.bak": "truncated"}, says: "a.bak was not compared"},
			"--log with other suffixes": {
				logged: files{"z.bak": "later", "a.txt": "restrictions of later"}, refused: true, says: "cannot be replayed on this one",
			},
			"--log with a damaged copy": {
				logged: files{"a.backup": "older", "b.bak": "damaged", "notes.txt": "junk"}, says: "b.bak was not compared",
			},
		} {
			path, cfg := filepath.Join(w.folderWith(contents, c.beside), "chosen.backup"), w.spare()
			w.must(os.WriteFile(path, contents["chosen"], 0o600))
			if c.linked {
				link := filepath.Join(t.TempDir(), "latest.backup")
				w.must(os.Symlink(path, link))
				path = link
			}
			cfg.Backup.Directory = w.folderWith(contents, c.configured)
			var logs []string
			if c.logged != nil {
				logs = []string{w.folderWith(contents, c.logged)}
			}
			var said strings.Builder
			r, err := recovery.Open(cfg, path, logs, narrate.To(&said))
			w.must(err)
			if q, err := r.Propose(w.ctx(), "a drill", false, true); err != nil || q.Begin.Reason != "a drill" {
				t.Errorf("%s: a rehearsal: %q, %v", name, q.Begin.Reason, err)
			}
			out := filepath.Join(t.TempDir(), "request")
			_, err = r.Request(w.ctx(), "a fire", false, false, out)
			if err != nil {
				said.WriteString(err.Error())
			}
			_, absent := os.Stat(out)
			if errors.Is(err, recovery.ErrLoss) != c.refused || (absent != nil) != c.refused || !strings.Contains(said.String(), c.says) ||
				(c.says == "" && strings.Contains(said.String(), "warning")) || strings.Count(said.String(), "b.bak was not") > 1 {
				t.Errorf("%s: %s", name, &said)
			}
			r.LoseLater = true
			q, err := r.Propose(w.ctx(), "a fire", false, false)
			w.must(errors.Join(err, r.Close(), os.RemoveAll(cfg.DataDir)))
			wantLossNamed(t, name, q, c.refused)
		}
	})
}

func wantLossNamed(t *testing.T, name string, q epoch.Request, want bool) {
	t.Helper()
	signed := bytes.Contains(fsm.EpochMessage(q.Begin), []byte(lossNote))
	shown := strings.Contains(strings.Join(strings.Fields(q.Describe()), " "), lossNote)
	if signed != want || shown != want || !recovery.HasReason(q.Begin, "a fire") || recovery.HasReason(q.Begin, "a") {
		t.Errorf("%s: the custodians sign %q", name, q.Begin.Reason)
	}
}

func TestALaterFileStopsNoRestoreThatTheCustodiansHaveSigned(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		contents := w.filesAround(w.unsealed(1))
		dir := w.folderWith(contents, map[string]string{"chosen.backup": "chosen"})
		path, cfg := filepath.Join(dir, "chosen.backup"), w.spare()
		answers := w.answerFiles(w.asked(cfg, path, []string{dir}, false, false))
		w.must(os.WriteFile(filepath.Join(dir, "later.backup"), contents["later"], 0o600))
		r, err := recovery.Open(cfg, path, []string{dir}, nil)
		w.must(err)
		if err := errors.Join(w.restore(r, answers), r.Close()); err != nil {
			t.Error(err)
		}
	})
}

func TestASurvivorIsComparedWithItsBackupDirectory(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		earlier, _ := w.save(first)
		w.settled()
		w.kill("n3")
		leader := w.leader("n1", "n2")
		w.create(leader, "orders", hsm.Ed25519)
		later, _ := w.save(leader)
		w.kill("n1")
		w.kill("n2")

		s := w.survivor("n3")
		defer w.leaves(s)
		var said strings.Builder
		propose := func(dir string) (epoch.Request, error) {
			s.BackupDir = dir
			return s.Propose(w.ctx(), "a fire", false, narrate.To(&said))
		}
		for _, dir := range []string{"", filepath.Dir(earlier), filepath.Join(w.dir, "unmounted")} {
			q, err := propose(dir)
			w.must(err)
			wantLossNamed(t, dir, q, false)
		}
		if !strings.Contains(said.String(), "unmounted was not compared") || !strings.Contains(said.String(), "no backup.directory") {
			t.Errorf("what was not compared: %s", &said)
		}
		if _, err := propose(filepath.Dir(later)); !errors.Is(err, recovery.ErrLoss) || !strings.Contains(err.Error(), later) {
			t.Errorf("a survivor that is behind: %v", err)
		}
		s.LoseLater = true
		q, err := propose(filepath.Dir(later))
		w.must(err)
		wantLossNamed(t, "the override", q, true)
		signed, err := q.Signed(w.answers(q))
		w.must(err)
		w.must(s.Begin(signed))
	})
}

// Without its key, the log in a data directory or an archive shows later keys only once the custodians have answered.
func TestARestoreIsComparedWithTheLogsThatTheAnswersOpen(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.shortening(0, "n1")
		first := w.unsealed(1)
		w.create(first, "pay", hsm.Ed25519)
		w.create(first, "stolen", hsm.Ed25519)
		saved, _ := w.save(first)
		copyLogs := func() []string {
			w.archivedAll(first)
			disk, archived := filepath.Join(t.TempDir(), "disk"), t.TempDir()
			w.must(errors.Join(w.copyDisk("n1", disk), os.CopyFS(archived, os.DirFS(filepath.Join(w.dir, "archive")))))
			return []string{disk, archived}
		}
		_, err := w.change(w.ctx(), first, request(), "stolen", fsm.ActionCompromise)
		w.must(err)
		withoutKeys := copyLogs()
		w.create(first, "late", hsm.Ed25519)
		withKeys := copyLogs()
		w.stop("n1")

		cfg := w.spare()
		var said strings.Builder
		ask := func(log string, loseLater bool) (answers []string) {
			said.Reset()
			r, err := recovery.Open(cfg, saved, []string{log}, narrate.To(&said))
			w.must(err)
			r.LoseLater = loseLater
			q, err := r.Propose(w.ctx(), "a fire", false, false)
			w.must(errors.Join(err, r.Close()))
			wantLossNamed(t, log, q, loseLater)
			warned := strings.Contains(said.String(), "reaches further") && strings.Contains(said.String(), "--log-key")
			if warned == loseLater || strings.Contains(q.Begin.Reason, riskNote) == loseLater {
				t.Errorf("%s: the custodians sign %q, and the operator reads: %s", log, q.Begin.Reason, &said)
			}
			return w.answerFiles(q)
		}
		restore := func(log string, answers []string, loseLater bool) error {
			said.Reset()
			r, err := recovery.Open(cfg, saved, []string{log}, narrate.To(&said))
			w.must(err)
			r.LoseLater = loseLater
			return errors.Join(w.restore(r, answers), r.Close())
		}
		for _, log := range withoutKeys {
			w.must(errors.Join(restore(log, ask(log, false), false), os.RemoveAll(cfg.DataDir)))
		}
		for _, log := range withKeys {
			answers := ask(log, false)
			err := restore(log, answers, false)
			if !errors.Is(err, recovery.ErrLoss) || !strings.Contains(err.Error(), log) || !strings.Contains(err.Error(), "same answers") {
				t.Fatalf("%s has a later key, and the restore says: %v", log, err)
			}
			if _, err := os.Stat(filepath.Join(cfg.DataDir, datadir.JournalDir)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%s: the refused restore has written a log: %v", log, err)
			}
			w.must(errors.Join(restore(log, answers, true), os.RemoveAll(cfg.DataDir)))
			if !strings.Contains(said.String(), "--lose-later-keys accepts") || !regexp.MustCompile(`\blate\b`).MatchString(said.String()) {
				t.Errorf("%s: the restore does not name the loss: %s", log, &said)
			}
			w.must(errors.Join(restore(log, ask(log, true), false), os.RemoveAll(cfg.DataDir)))
		}
	})
}
