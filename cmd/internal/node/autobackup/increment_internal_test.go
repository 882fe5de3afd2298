package autobackup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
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
	content, err := base.OpenWithIncrement(increment, r.c.BackupKey())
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
	r.wantFiles(dir, "20300131T120000Z.backup", "20300131T120000Z.increment", "20300131T120600Z.backup")
	r.create("d")
	r.look()
	r.wantSaved(dir)
}

func (r *rig) mount(folder string) {
	r.c.Propose(fsm.SetMount{Mount: fsm.Mount{Folder: folder, Path: folder, Disabled: true}})
}

// saves reports whether the next look writes an increment or a backup.
func (r *rig) saves() bool {
	before := r.last.covered()
	r.look()
	return r.last.covered() != before
}

func TestAnIncrementFollowsAdministrativeChanges(t *testing.T) {
	dir := t.TempDir()
	for _, cfg := range []config.Backup{
		{Every: 24 * time.Hour, Directory: dir, Keep: 1},
		{Every: 24 * time.Hour, Command: []string{"sh", "-c", `cat >"$0/$1"`, dir, "{name}"}},
	} {
		r := newRig(t, cfg)
		r.after(0)
		r.mount("before-a-restart")
		if r.start(cfg); !r.saves() {
			t.Error("a change just before a restart is not saved")
		}
		for i, change := range []func(){
			func() { r.mount("legacy") },
			func() { r.restrict(fsm.ActionSuspend) },
			func() { r.restrict(fsm.ActionResume) },
			func() { r.c.Client(fsm.RoleUser, "kim") },
		} {
			if change(); !r.saves() || r.saves() {
				t.Fatalf("change %d does not cause exactly one increment", i)
			}
		}
		r.wantSaved(dir)
	}
}

func TestRoutineChangesWaitAnHourAndUsesCauseNothing(t *testing.T) {
	cfg := config.Backup{Every: 24 * time.Hour, Directory: t.TempDir(), Keep: 1}
	r := newRig(t, cfg)
	r.after(0)
	var at []int
	for minute := 1; minute <= 250; minute++ {
		switch minute {
		case 1, 30, 61, 90:
			r.c.Client(fsm.RoleAdministrator, r.c.Admin.ID.Name()) // a renewal
		case 100, 190:
			r.start(cfg)
		case 130, 200:
			r.c.Propose(fsm.UseKey{Name: "k", Operation: fsm.OpSign})
		}
		if r.saves() {
			at = append(at, minute)
		}
		if !r.Unsaved().IsZero() {
			t.Fatalf("minute %d: a change counts as late", minute)
		}
	}
	if !slices.Equal(at, []int{60, 120}) {
		t.Errorf("saved at minutes %v", at)
	}
}

// slowBackup is a node on which something happens while a full backup is written.
type slowBackup struct {
	Source
	meanwhile func()
}

func (s slowBackup) SaveBase(ctx context.Context, w io.Writer) (backup.Manifest, *backup.Base, error) {
	defer s.meanwhile()
	return s.Source.SaveBase(ctx, w)
}

func TestAChangeDuringABackupIsSavedNextToIt(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1})
	r.after(0)
	r.from = slowBackup{r.from, func() {
		r.create("a")
		r.saveIncrement(t.Context(), r.from) // next to the old backup
		r.saveIncrement(t.Context(), r.from)
	}}
	r.after(24 * time.Hour)
	r.look()
	r.wantSaved(dir)
}

func TestExtraBackupsDisplaceNoScheduledOne(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 3}
	r := newRig(t, cfg)
	r.after(0)
	for i := range 11 {
		r.start(cfg)
		r.create(fsm.KeyName(fmt.Sprint("key-", i)))
		r.clock = r.clock.Add(8*time.Hour - time.Minute)
		r.look()
	}
	r.wantFiles(dir, "20300201T120000Z.backup", "20300202T120000Z.backup", "20300203T120000Z.backup", "20300204T040000Z.backup")
}

func TestRepeatedIncrementsEndInAFullBackup(t *testing.T) {
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: t.TempDir(), Keep: 1})
	r.after(0)
	first := r.last.Name
	r.last.written = outgrownFactor * leastOutgrown
	r.mount("legacy")
	if r.look(); r.last.Name == first || r.last.written != 0 {
		t.Errorf("the last backup is %+v", r.last)
	}
}

// noIncrements is a node whose increments cannot be written.
type noIncrements struct{ Source }

func (noIncrements) SaveIncrement(context.Context, io.Writer, *backup.Base) (backup.Manifest, error) {
	return backup.Manifest{}, errors.New("the disk failed")
}

func TestAnUnsavedChangeIsReported(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1})
	r.after(0)
	well := r.from
	r.from = noIncrements{well}
	r.mount("legacy")
	r.look()
	if r.Unsaved().IsZero() || !strings.Contains(r.Status().Error, "the disk failed") {
		t.Errorf("unsaved since %v: %+v", r.Unsaved(), r.Status())
	}
	r.after(0)
	r.wantFiles(dir, "20300131T120000Z.backup", "20300131T120000Z.restrictions")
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

// The first code completes an enrolment. Later ones are logins.
func TestOnlyTheFirstCodeOfASecondFactorIsAdministrative(t *testing.T) {
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: t.TempDir(), Keep: 1})
	r.c.Propose(fsm.EnrolFactor{Sealed: []byte("sealed")})
	r.after(0)
	for i, want := range []bool{true, false} {
		r.c.Propose(fsm.VerifyFactor{Enrolled: r.from.State().Factors().Of(r.c.Admin.ID).Index, Step: uint64(i + 1)})
		if got := r.saves(); got != want {
			t.Errorf("code %d causes an increment: %t", i+1, got)
		}
	}
}
