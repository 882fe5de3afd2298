package autobackup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// rig is a schedule on a node, with a clock that stands.
type rig struct {
	*Schedule
	t     *testing.T
	c     *vaulttest.Cluster
	from  Source
	notes string
	clock time.Time
}

func newRig(t *testing.T, cfg config.Backup) *rig {
	t.Helper()
	c := vaulttest.Start(t)
	n := c.Node("n1")
	if _, _, err := n.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: "k", Algorithm: hsm.Ed25519}); err != nil {
		t.Fatal(err)
	}
	r := &rig{t: t, c: c, from: n.Backups, notes: filepath.Join(t.TempDir(), "notes"), clock: time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)}
	r.start(cfg)
	return r
}

// start is a new process.
func (r *rig) start(cfg config.Backup) {
	r.Schedule = NewSchedule(cfg, "n1", r.notes, slog.New(slog.DiscardHandler))
	r.now = func() time.Time { return r.clock }
	r.remember(r.t.Context())
}

func (r *rig) after(d time.Duration) {
	r.t.Helper()
	r.clock = r.clock.Add(d)
	r.saveBackup(r.t.Context(), r.from)
	r.saveRestrictions(r.t.Context(), r.from)
}

func (r *rig) restrict(action fsm.Action) {
	r.t.Helper()
	if _, _, err := r.c.Node("n1").Keys.Order(r.t.Context(), r.c.Admin, vaulttest.Request(), "k", fsm.ChangeKey{Name: "k", Action: action, Reason: "test"}); err != nil {
		r.t.Fatal(err)
	}
}

// name of a file of this node's.
func (r *rig) name(rest string) string { return prefix("n1", r.from.State().Cluster()) + rest }

func (r *rig) wantFiles(dir string, want ...string) {
	r.t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		r.t.Fatal(err)
	}
	var got []string
	for _, e := range entries {
		got = append(got, strings.TrimPrefix(e.Name(), r.name("")))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		r.t.Errorf("files:\n%s", diff)
	}
}

func manifest(t *testing.T, path string) backup.Manifest {
	t.Helper()
	f, err := backup.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	return f.Manifest()
}

// TestSchedule: a backup when it is due, what was restricted since beside it, and only as many as are to be kept.
func TestSchedule(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 2}
	r := newRig(t, cfg)
	r.after(0)
	r.after(time.Minute)
	r.wantFiles(dir, "20300131T120000Z.backup")
	if got := r.Status(); got.Index == 0 || got.Error != "" || !got.At.Equal(r.clock.Add(-time.Minute)) {
		t.Errorf("the status says %+v", got)
	}
	r.restrict(fsm.ActionSuspend)
	r.after(time.Minute)
	r.wantFiles(dir, "20300131T120000Z.backup", "20300131T120000Z.restrictions")
	last := filepath.Join(dir, r.name("20300131T120000Z"))
	if m := manifest(t, last+restrictionsSuffix); m.Since != manifest(t, last+backupSuffix).Log.Size {
		t.Errorf("the restrictions are those since a log of %d events", m.Since)
	}
	// Whoever restarts the node makes no other backup by that, and forgets no restriction.
	r.start(cfg)
	first := manifest(t, last+restrictionsSuffix).Index
	r.after(time.Minute)
	r.restrict(fsm.ActionResume)
	r.restrict(fsm.ActionCompromise)
	r.after(time.Minute)
	if second := manifest(t, last+restrictionsSuffix).Index; second <= first {
		t.Errorf("the restrictions are still those of index %d", second)
	}
	// What a crash left, and what others keep there.
	draft := filepath.Join(dir, "."+r.name("20300130T120000Z.backup.new"))
	for _, path := range []string{draft, filepath.Join(dir, r.name("notes"))} {
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.after(24 * time.Hour)
	r.after(24 * time.Hour)
	r.wantFiles(dir, "20300201T120400Z.backup", "20300202T120400Z.backup", "notes")
}

// TestOthersBackupsStay: another cluster with a node of this name may use the directory, a lost epoch may have later keys, and a clock that was ahead has left a later name.
func TestOthersBackupsStay(t *testing.T) {
	dir := t.TempDir()
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 1})
	theirs := prefix("n1", fsm.Cluster{ID: "00000000"}) + "20200101T000000Z.backup"
	restored := r.from.State().Cluster()
	restored.Epoch--
	lost := prefix("n1", restored) + "20200101T000000Z.backup"
	for _, name := range []string{theirs, lost, r.name("20991231T000000Z.backup")} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.after(0)
	r.wantFiles(dir, theirs, lost, "20300131T120000Z.backup", "20991231T000000Z.backup")
	if err := os.Remove(filepath.Join(dir, r.last.Name)); err != nil {
		t.Fatal(err)
	}
	r.after(time.Minute)
	r.wantFiles(dir, theirs, lost, "20300131T120100Z.backup", "20991231T000000Z.backup")
}

// TestScheduleTriesAgain: what is wrong is shown until a backup succeeds.
func TestScheduleTriesAgain(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mounted")
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 2})
	r.after(0)
	if got := r.Status(); !strings.Contains(got.Error, "no such file") || !got.At.IsZero() {
		t.Errorf("the status says %+v", got)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	r.after(time.Minute)
	r.wantFiles(dir)
	r.after(tryAgain)
	if got := r.Status(); got.Error != "" || !got.At.Equal(r.clock) {
		t.Errorf("the status says %+v", got)
	}
	// A backup that is gone is made anew by the next process.
	if err := os.RemoveAll(filepath.Join(dir, r.last.Name)); err != nil {
		t.Fatal(err)
	}
	r.start(r.cfg)
	r.after(time.Minute)
	r.wantFiles(dir, "20300131T120700Z.backup")
}

// TestADiskThatIsNotMounted: an empty mount point looks like a directory, and a backup in it would be lost with the node's own disk.
func TestADiskThatIsNotMounted(t *testing.T) {
	dir := t.TempDir()
	cfg := config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 7}
	r := newRig(t, cfg)
	mounted := map[string]uint64{dir: 2} // the data directory is on 0
	start := func(cfg config.Backup) {
		r.start(cfg)
		r.device = func(path string) (uint64, error) { return mounted[path], nil }
	}
	start(cfg)
	r.after(0)
	first := "20300131T120000Z.backup"
	r.wantFiles(dir, first)
	wantTrouble := func(what string) {
		t.Helper()
		if got := r.Status().Error; !strings.Contains(got, dir+" is not mounted") {
			t.Errorf("%s: the status says %q", what, got)
		}
		r.wantFiles(dir, first)
	}

	mounted[dir] = 0
	r.restrict(fsm.ActionSuspend)
	r.after(time.Minute)
	wantTrouble("restrictions")
	r.after(24 * time.Hour)
	wantTrouble("the next backup")
	if err := os.Rename(filepath.Join(dir, r.name("")+first), filepath.Join(dir, first)); err != nil { // it is on the disk that is away
		t.Fatal(err)
	}
	for range 2 { // nor does a new process forget it, or the one after
		start(cfg)
		r.after(time.Hour)
		wantTrouble("after a restart")
	}

	mounted[dir] = 3 // another disk is as good
	r.after(time.Hour)
	second := "20300201T150100Z.backup"
	r.wantFiles(dir, first, second)
	if got := r.Status().Error; got != "" {
		t.Errorf("it is mounted, and the status says %q", got)
	}

	// Who wants them on the node's own disk from now on names another directory.
	mounted[dir] = 0
	here := filepath.Join(dir, "here")
	if err := os.Mkdir(here, 0o700); err != nil {
		t.Fatal(err)
	}
	cfg.Directory = here
	start(cfg)
	r.after(24 * time.Hour)
	r.wantFiles(here, "20300202T150100Z.backup")
	if got := r.Status().Error; got != "" {
		t.Errorf("with another directory the status says %q", got)
	}
}

// broken is a node whose disk fails under way.
type broken struct{ Source }

func (broken) SaveBase(_ context.Context, w io.Writer) (backup.Manifest, *backup.Base, error) {
	_, _ = w.Write([]byte("half a backup"))
	return backup.Manifest{}, nil, errors.New("the disk failed")
}

// TestCommand: a program gets whole files alone, and what it says of its own failure is shown.
func TestCommand(t *testing.T) {
	dir := t.TempDir()
	keeps := []string{"sh", "-c", `cat >"$0/draft" && mv "$0/draft" "$0/$1"`, dir, "{name}"}
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Command: keeps})
	healthy := r.from
	r.from = broken{healthy}
	r.after(0)
	if got := r.Status(); got.Error != "the disk failed" {
		t.Errorf("the status says %+v", got)
	}
	if _, err := os.Stat(filepath.Join(dir, r.name("20300131T120000Z.backup"))); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("half a backup passed for a whole one: %v", err)
	}
	r.from = healthy
	r.after(tryAgain)
	r.restrict(fsm.ActionSuspend)
	r.after(time.Minute)
	last := filepath.Join(dir, r.name("20300131T120500Z"))
	if m := manifest(t, last+restrictionsSuffix); m.Since != manifest(t, last+backupSuffix).Log.Size || r.Status().Error != "" {
		t.Errorf("the program has restrictions since %d; the status says %+v", m.Since, r.Status())
	}
	r.start(config.Backup{Every: time.Hour, Command: []string{"sh", "-c", "cat >/dev/null; echo quota exceeded >&2; exit 3", "{name}"}})
	r.after(24 * time.Hour)
	if got := r.Status(); !strings.Contains(got.Error, "exit status 3: quota exceeded") || got.At.IsZero() {
		t.Errorf("the status says %+v", got)
	}
}

// TestRestrictionsThatAreNotSavedShow: the backup may be fresh all the same.
func TestRestrictionsThatAreNotSavedShow(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mnt")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 2})
	r.after(0)
	for _, back := range []time.Duration{time.Minute, 24 * time.Hour} { // in time for the same backup, or for the next one
		if err := os.Rename(dir, dir+".gone"); err != nil { // the disk is not mounted any more
			t.Fatal(err)
		}
		r.restrict(fsm.ActionSuspend)
		r.after(time.Minute)
		if got := r.Status().Error; !strings.Contains(got, "not saved next to it yet") {
			t.Errorf("the status says %q", got)
		}
		if err := os.Rename(dir+".gone", dir); err != nil {
			t.Fatal(err)
		}
		r.after(back)
		if got := r.Status().Error; got != "" {
			t.Errorf("after %s the status still says %q", back, got)
		}
		r.restrict(fsm.ActionResume)
	}
}

// TestNothingElseIsWrittenTo: whoever may write into the folder can plant links there.
func TestNothingElseIsWrittenTo(t *testing.T) {
	dir, victim := t.TempDir(), filepath.Join(t.TempDir(), "raft.db")
	if err := os.WriteFile(victim, []byte("the node's own log"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := newRig(t, config.Backup{Every: 24 * time.Hour, Directory: dir, Keep: 2})
	r.after(0)
	small := filepath.Join(dir, r.name("20300131T120000Z")+restrictionsSuffix)
	if err := os.Symlink(victim, small); err != nil {
		t.Fatal(err)
	}
	r.restrict(fsm.ActionSuspend)
	r.after(time.Minute)
	if info, err := os.Lstat(small); err != nil || !info.Mode().IsRegular() {
		t.Errorf("the link is still there: %v", err)
	}
	if err := os.Symlink(victim, filepath.Join(dir, "."+filepath.Base(small)+".new")); err != nil {
		t.Fatal(err)
	}
	r.restrict(fsm.ActionResume)
	r.restrict(fsm.ActionSuspend)
	r.after(time.Minute)
	if b, err := os.ReadFile(victim); err != nil || string(b) != "the node's own log" {
		t.Errorf("the node's file has %q now, %v", b, err)
	}
	if r.Status().Error == "" {
		t.Error("the status does not say that a draft cannot be written")
	}
}

// TestBackupsOfTheFuturePushNoneOut: their names come from a clock that was ahead, or this one is behind. Nobody knows which, so they stay, and do not count.
func TestBackupsOfTheFuturePushNoneOut(t *testing.T) {
	dir, now := t.TempDir(), time.Date(2026, 1, 10, 0, 0, 0, 0, time.UTC)
	name := func(day int) string { return "n1-" + now.AddDate(0, 0, day).Format(stampLayout) + backupSuffix }
	days := []int{-3, -2, -1, 0, 1, 2}
	for _, day := range days {
		if err := os.WriteFile(filepath.Join(dir, name(day)), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := directory(dir).keep(t.Context(), 3, 24*time.Hour, name(0)); err != nil {
		t.Fatal(err)
	}
	for _, day := range days {
		if _, err := os.Stat(filepath.Join(dir, name(day))); (err == nil) != (day > -3) {
			t.Errorf("the backup of day %d: %v", day, err)
		}
	}
}
