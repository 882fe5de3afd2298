package autobackup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (r *rig) create(name fsm.KeyName) {
	r.t.Helper()
	key := vault.NewKey{Name: name, Algorithm: hsm.AES256GCM}
	if _, _, err := r.c.Node("n1").Keys.Create(r.t.Context(), r.c.Admin, vaulttest.Request(), key); err != nil {
		r.t.Fatal(err)
	}
}

// look is one turn of the loops for increments and for backups.
func (r *rig) look() {
	r.clock = r.clock.Add(time.Minute)
	r.saveIncrement(r.t.Context(), r.from)
	r.saveBackup(r.t.Context(), r.from)
}

// wantSaved demands that the last backup and its increment open to the node's present state.
func (r *rig) wantSaved(dir string) {
	r.t.Helper()
	path := filepath.Join(dir, r.last.Name)
	base, errBase := backup.Open(path)
	increment, err := backup.Open(Increment(path))
	if err := errors.Join(errBase, err); err != nil {
		r.t.Fatal(err)
	}
	defer func() { _, _ = base.Close(), increment.Close() }()
	content, err := base.ContentWith(increment, r.c.BackupKey())
	if err := errors.Join(err, increment.Manifest().Continues(base.Manifest())); err != nil {
		r.t.Fatal(err)
	}
	state, err := content.State()
	if err != nil || state.Digest() != r.from.State().Digest() || !r.Unsaved().IsZero() {
		r.t.Fatalf("%v; unsaved since %v", err, r.Unsaved())
	}
	events := uint64(0)
	for _, err := range content.Events() {
		if events++; err != nil {
			r.t.Fatal(err)
		}
	}
	if events != state.Tree().Size {
		r.t.Errorf("%d of %d events", events, state.Tree().Size)
	}
}

func TestNewMaterialGoesIntoAnIncrement(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1}
	r := newRig(t, cfg)
	r.after(0)
	r.restrict(fsm.ActionSuspend)
	r.look()
	r.wantFiles(dir, "20300131T120000Z.backup")
	for _, name := range []fsm.KeyName{"a", "b"} {
		r.create(name)
		r.look()
		r.wantFiles(dir, "20300131T120000Z.backup", "20300131T120000Z.increment")
		r.wantSaved(dir)
	}
	if err := os.Remove(Increment(filepath.Join(dir, r.last.Name))); err != nil {
		t.Fatal(err)
	}
	r.look()
	r.wantSaved(dir)

	r.start(cfg) // a new process cannot read its backup, so the next key needs a full one
	r.look()
	r.wantFiles(dir, "20300131T120000Z.backup", "20300131T120000Z.increment")
	r.create("c")
	r.look()
	r.look()
	r.wantFiles(dir, "20300131T120600Z.backup")
	r.create("d")
	r.look()
	r.wantSaved(dir)
}

// noIncrements is a node whose increments cannot be written.
type noIncrements struct{ Source }

func (noIncrements) SaveIncrement(context.Context, io.Writer, *backup.Base) (backup.Manifest, error) {
	return backup.Manifest{}, errors.New("the disk failed")
}

func TestUnsavedMaterialIsReported(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1})
	r.after(0)
	well := r.from
	r.from = noIncrements{well}
	r.create("a")
	r.look()
	if r.Unsaved().IsZero() || !strings.Contains(r.Status().Error, "the disk failed") {
		t.Errorf("unsaved since %v: %+v", r.Unsaved(), r.Status())
	}
	r.from = well
	r.look()
	if r.wantSaved(dir); r.Status().Error != "" {
		t.Error(r.Status().Error)
	}
}

// TestRestrictionsFollowTheIncrement: they show that there is one. A file that is removed is written again.
func TestRestrictionsFollowTheIncrement(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1})
	r.after(0)
	r.create("a")
	r.look()
	path := filepath.Join(dir, r.last.Name)
	increment := manifest(t, Increment(path))
	if got := r.Status(); got.Increment != increment.Index {
		t.Errorf("wallets would not count as backed up: %+v", got)
	}
	for range 2 {
		r.after(time.Minute)
		if m := manifest(t, Restrictions(path)); m.Material <= m.Since || m.Material > increment.Log.Size {
			t.Errorf("material until %d; the backup has %d events, and the increment %d", m.Material, m.Since, increment.Log.Size)
		}
		if err := os.Remove(Restrictions(path)); err != nil {
			t.Fatal(err)
		}
	}
}
