package autobackup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/backup"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

const (
	// lookEvery is how often the schedule looks what is due: an administrative change is beside the backup within a minute.
	lookEvery = 20 * time.Second
	// tryAgain is how soon a failed backup is tried again, if the next one is not due before.
	tryAgain = 5 * time.Minute
	// smallTime bounds the small file with what took rights away.
	smallTime = time.Minute
)

// Source is the node that is saved.
type Source interface {
	SaveBase(ctx context.Context, w io.Writer) (backup.Manifest, *backup.Base, error)
	SaveIncrement(ctx context.Context, w io.Writer, base *backup.Base) (backup.Manifest, error)
	EachEvent(ctx context.Context, leaf, size uint64, visit func(fsm.Event)) error
	SaveRestrictions(ctx context.Context, w io.Writer, since uint64) (backup.Manifest, error)
	State() *fsm.State
	AwaitsAdmission() bool
}

// tooEarly reports whether the node cannot have a backup yet. Nobody could open one without a master key, and a restore
// refuses one whose writer the custodians have not admitted. Nothing is attempted or overdue until then.
func tooEarly(from Source) bool {
	_, mastered := from.State().Master()
	return !mastered || from.AwaitsAdmission()
}

// Schedule saves backups as a node's configuration says, and remembers the last one across restarts.
type Schedule struct {
	cfg   config.Backup
	node  string
	notes string // file that remembers
	log   *slog.Logger
	place place
	now   func() time.Time
	// device is the file system on which a file is.
	device func(path string) (uint64, error)

	mu      sync.Mutex
	last    saved
	trouble string // why the latest backup failed
	lacking string // why the latest restrictions are not beside it
	fresh   increments

	again time.Time // no backup before; that loop's alone
}

// saved is a backup that was made and, where that is possible, verified.
type saved struct {
	Name        string    `json:"name"`
	Time        time.Time `json:"time"`
	Index       uint64    `json:"index"`
	Events      uint64    `json:"events"`      // of its lifecycle log
	Restriction uint64    `json:"restriction"` // index of the last one that it has, or the file beside it
	// Shares is the ceremony that dealt those which open it, and Generation that of their master.
	Shares     fsm.CeremonyID `json:"shares,omitempty"`
	Generation uint32         `json:"generation,omitempty"`
	// Mounted is the directory, if that was on another file system than the node's data.
	Mounted string `json:"mounted,omitempty"`
	// Increment is how many events the lifecycle log of its increment ends with; 0: it has none.
	Increment      uint64    `json:"increment,omitempty"`
	IncrementIndex uint64    `json:"increment_index,omitempty"`
	IncrementTime  time.Time `json:"increment_time,omitzero"`
	// Restrictions is the same for its file of restrictions.
	Restrictions uint64 `json:"restrictions,omitempty"`
	// Factors is how many second factors were confirmed when the backup or its increment began.
	Factors int `json:"factors,omitempty"`
	// Scheduled is, for an extra backup, the time of the last scheduled one. Extra backups do not move the schedule.
	Scheduled time.Time `json:"scheduled,omitzero"`

	// Only the process that wrote the backup knows these.
	base    *backup.Base
	size    counter
	written counter // by all of its increments
}

// place is where backups go.
type place interface {
	// put has write write a new file of this name.
	put(ctx context.Context, name string, write func(context.Context, io.Writer) error) error
	// has reports whether a backup is still there, as far as that can be known.
	has(ctx context.Context, name string) bool
	// keep removes all but some, of which the newest one is named: a clock that was ahead gave others later names.
	keep(ctx context.Context, n int, every time.Duration, newest string) error
}

// NewSchedule makes a schedule, and starts nothing. notes is a file in the node's data directory.
func NewSchedule(cfg config.Backup, node, notes string, log *slog.Logger) *Schedule {
	s := &Schedule{cfg: cfg, node: node, notes: notes, log: log, now: time.Now, device: device}
	s.place = command{args: cfg.Command, spool: filepath.Dir(notes)}
	s.fresh.looked, s.fresh.wake, s.fresh.rebased = time.Now(), make(chan struct{}, 1), make(chan struct{}, 1)
	if cfg.Directory != "" {
		s.place = directory(cfg.Directory)
	}
	return s
}

// Status is what the cluster's status shows of this node's backups.
func (s *Schedule) Status() *members.BackupStatus {
	s.mu.Lock()
	defer s.mu.Unlock()
	trouble := cmp.Or(s.trouble, s.lacking, s.fresh.trouble)
	return &members.BackupStatus{
		At: s.last.Time, Index: s.last.Index, Increment: s.last.IncrementIndex, Every: s.cfg.Every, Error: trouble,
		Verified: s.cfg.Directory != "",
	}
}

// Needed is the first leaf of the lifecycle log that the schedule may still read: what took a right away after the last backup is saved beside it.
func (s *Schedule) Needed() uint64 { return s.latest().Events }

// Run saves what is due until ctx ends. What takes rights away does not wait for a large backup that is under way.
func (s *Schedule) Run(ctx context.Context, from Source) error {
	s.remember(ctx)
	g, ctx := errgroup.WithContext(ctx)
	repeat := func(look func(context.Context, Source), wake <-chan struct{}) {
		g.Go(func() error {
			for {
				look(ctx, from)
				select {
				case <-time.After(lookEvery):
				case <-wake:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
		})
	}
	repeat(s.saveBackup, s.fresh.wake)
	repeat(s.saveRestrictions, nil)
	repeat(s.saveIncrement, s.fresh.rebased)
	repeat(s.watchLog, nil)
	return g.Wait()
}

// remember reads what an earlier process noted. Without notes, or the backup, the next one is due now.
func (s *Schedule) remember(ctx context.Context) {
	text, err := os.ReadFile(s.notes)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var last saved
	if err == nil {
		err = json.Unmarshal(text, &last)
	}
	if err != nil {
		s.log.Warn("the time of the last backup is unknown, so a backup starts now", "err", err)
		return
	}
	if !s.place.has(ctx, last.Name) {
		last = saved{Mounted: last.Mounted}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = last
}

// latest is the last good backup; without a name: there is none.
func (s *Schedule) latest() saved {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// note changes what is known of the latest backup, for later processes too.
func (s *Schedule) note(change func(last *saved)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.last)
	text, err := json.Marshal(s.last)
	if err == nil {
		err = wholefile.Replace(s.notes, append(text, '\n'))
	}
	return err
}

func (s *Schedule) saveBackup(ctx context.Context, from Source) {
	early := tooEarly(from) // first, so that the state below is not from before the admission
	now, last, state := s.now(), s.latest(), from.State()
	if last.Name != "" && !s.place.has(ctx, last.Name) { // somebody removed it, or the disk is away: there is none to speak of
		last = saved{Mounted: last.Mounted}
		s.mu.Lock()
		s.last = last
		s.mu.Unlock()
	}
	if early || !s.due(now, last, state) {
		return
	}
	fresh, err := s.backup(ctx, from, now)
	if ctx.Err() != nil {
		return
	}
	if err == nil {
		s.log.Info("backup saved", "name", fresh.Name, "index", fresh.Index)
		if !elapsed(now, last.scheduled(), s.cfg.Every) {
			fresh.Scheduled = last.scheduled()
		}
		err = s.note(func(last *saved) { *last, s.fresh.wantsFull = *fresh, false })
		signal(s.fresh.rebased)
	}
	trouble := ""
	if s.again = (time.Time{}); err != nil {
		trouble, s.again = err.Error(), now.Add(min(tryAgain, s.cfg.Every))
		s.log.Error("the backup failed and will be retried", "again", s.again, "last", last.Time, "err", err)
	}
	s.mu.Lock()
	s.trouble = trouble
	s.mu.Unlock()
	if err != nil {
		return
	}
	if err := s.place.keep(ctx, s.cfg.Keep, s.cfg.Every, fresh.Name); err != nil {
		s.log.Warn("old backups could not be removed", "err", err)
	}
}

func (s *Schedule) saveRestrictions(ctx context.Context, from Source) {
	last, newest := s.latest(), from.State().Barriers().LastRestriction()
	// The file also follows each increment, written or not, because it is what shows that an increment is missing or stale.
	changed := max(last.Increment, s.pending().administrative)
	due := newest > last.Restriction || changed > last.Restrictions ||
		(last.Restrictions != 0 && !s.place.has(ctx, Restrictions(last.Name)))
	// Under another master the file would not open with its backup, and would replace one that does.
	rotated := last.Generation != 0 && last.Generation != from.State().Cluster().MasterGeneration
	if last.Name == "" || !due || rotated { // a new backup may have what could not be saved beside the one before
		s.mu.Lock()
		s.lacking = ""
		s.mu.Unlock()
		return
	}
	size := from.State().Tree().Size // the file may have later events
	err := s.restrictions(ctx, from, last)
	if err == nil {
		err = s.note(func(now *saved) {
			if now.Name == last.Name { // else the next look does it beside the new one
				now.Restriction, now.Restrictions = newest, size
			}
		})
	}
	if ctx.Err() != nil {
		return
	}
	lacking := ""
	if err != nil {
		lacking = "restrictions made since the last backup are not saved next to it yet: " + err.Error()
	}
	s.mu.Lock()
	told := s.lacking != ""
	s.lacking = lacking
	s.mu.Unlock()
	if err != nil && !told {
		s.log.Error("restrictions made since the last backup are not saved yet; trying again", "err", err)
	}
}

// due also says yes if the clock was wrong, then or now, if the cluster has gone back behind the last backup, and if other shares have come into force.
func (s *Schedule) due(now time.Time, last saved, state *fsm.State) bool {
	if now.Unix() == last.Time.Unix() { // the file would have the same name, and inherit companions that do not fit it
		return false
	}
	another := state.Applied() >= last.Index && state.Tree().Size < last.Events
	dealt := state.Applied() >= last.Index && last.Shares != dealing(state)
	return !now.Before(s.again) && (elapsed(now, last.scheduled(), s.cfg.Every) || now.Before(last.Time) ||
		another || dealt || s.fullIsWanted())
}

func (last saved) scheduled() time.Time { return cmp.Or(last.Scheduled, last.Time) }

// elapsed reports whether an interval has passed, or the clock was set back. It goes by the wall clock, as the names of files do.
func elapsed(now, since time.Time, interval time.Duration) bool {
	age := now.Round(0).Sub(since)
	return age >= interval || age < 0
}

func dealing(s *fsm.State) fsm.CeremonyID {
	roster, _ := s.Roster()
	return roster.Dealing
}

// Names of files. Those of one node sort by time. The cluster is in them, because several may share a directory, and each has a node n1; and its epoch, because one that was restored from
// an older backup must not remove the newer ones: they may have the only copy of later keys.
const (
	backupSuffix       = ".backup"
	restrictionsSuffix = ".restrictions"
	stampLayout        = "20060102T150405Z"
)

// Restrictions is the file beside a backup with what was revoked after it.
func Restrictions(backup string) string {
	return strings.TrimSuffix(backup, backupSuffix) + restrictionsSuffix
}

// BackupOf is the backup that a file belongs to by its name. For any other file it is the file itself.
func BackupOf(path string) string {
	for _, suffix := range []string{restrictionsSuffix, incrementSuffix} {
		if stem, has := strings.CutSuffix(path, suffix); has {
			return stem + backupSuffix
		}
	}
	return path
}

func prefix(node string, cluster fsm.Cluster) string {
	return fmt.Sprintf("conclave-%s-%.8s-%d-", node, cluster.ID, cluster.Epoch)
}

func (s *Schedule) backup(ctx context.Context, from Source, now time.Time) (*saved, error) {
	fresh := &saved{Name: prefix(s.node, from.State().Cluster()) + now.UTC().Format(stampLayout) + backupSuffix, Time: now, Restriction: from.State().Barriers().LastRestriction()} // it may have later ones
	fresh.Factors = from.State().Factors().CountConfirmed()
	var err error
	if fresh.Mounted, err = s.mounted(ctx); err != nil {
		return nil, err
	}
	return fresh, s.place.put(ctx, fresh.Name, func(ctx context.Context, w io.Writer) error {
		m, base, err := from.SaveBase(ctx, io.MultiWriter(w, &fresh.size))
		fresh.Index, fresh.Events, fresh.base = m.Index, m.Log.Size, base
		if err == nil {
			fresh.Shares, fresh.Generation = m.Roster().Dealing, m.Master.Generation
		}
		return err
	})
}

// restrictions writes all of them since the last backup anew: they are few.
func (s *Schedule) restrictions(ctx context.Context, from Source, last saved) error {
	ctx, cancel := context.WithTimeout(ctx, smallTime)
	defer cancel()
	if _, err := s.mounted(ctx); err != nil {
		return err
	}
	return s.place.put(ctx, Restrictions(last.Name), func(ctx context.Context, w io.Writer) error {
		_, err := from.SaveRestrictions(ctx, w, last.Events)
		return err
	})
}

// mounted returns the directory if it is on another file system than the node's data. If it was when the last backup was saved there, and is not now, that is an
// error: an empty mount point looks like any directory, and what is saved in it is lost with the node.
func (s *Schedule) mounted(ctx context.Context) (string, error) {
	dir := filepath.Clean(s.cfg.Directory)
	if s.cfg.Directory == "" {
		return "", nil
	}
	there, err := stall.Read(ctx, s.cfg.Directory, s.device)
	if err != nil {
		return "", err
	}
	own, err := s.device(filepath.Dir(s.notes))
	switch {
	case err != nil:
		return "", err
	case there != own:
		return dir, nil
	case s.latest().Mounted == dir:
		return "", fmt.Errorf("%s is not mounted: the last backup there went to another disk, but this one would go to the node's own "+
			"disk. Mount it, or set backup.directory to a different directory to save on this disk from now on", dir)
	}
	return "", nil
}

func device(path string) (uint64, error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, err
	}
	inode, _ := system.InodeOf(info)
	return inode.Device, nil
}

// directory is a folder, on this machine or a mounted one. Several nodes may share it.
type directory string

func (d directory) put(ctx context.Context, name string, write func(context.Context, io.Writer) error) error {
	path := filepath.Join(string(d), name)
	return stall.Write(ctx, string(d), func(p *stall.Progress) error {
		produce := func(w io.Writer) error { return write(ctx, w) }
		if err := wholefile.Place(path, func(w io.Writer) error { return p.Stream(w, produce) }); err != nil {
			return err
		}
		f, err := backup.Open(path) // what the disk gives back
		if err != nil {
			return errors.Join(err, os.Remove(path))
		}
		return f.Close()
	})
}

func (d directory) has(ctx context.Context, name string) bool {
	missing, err := stall.Read(ctx, string(d), func(dir string) (bool, error) {
		if _, err := os.Stat(dir); err != nil {
			return false, err
		}
		_, err := os.Stat(filepath.Join(dir, name))
		return errors.Is(err, fs.ErrNotExist), nil
	})
	return err != nil || !missing // without the directory, nobody knows
}

func (d directory) keep(ctx context.Context, n int, every time.Duration, newest string) error {
	return stall.Write(ctx, string(d), func(*stall.Progress) error { return d.prune(n, every, newest) })
}

// prune removes the surplus backups of this node with what lies beside them, and drafts that a crash left.
// Names of the future stay and do not count: either their clock was ahead, or this one is behind.
func (d directory) prune(n int, every time.Duration, newest string) error {
	prefix := newest[:len(newest)-len(stampLayout+backupSuffix)]
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return err
	}
	var stamps []time.Time // ascending, as the entries are
	var drafts []string
	for _, e := range entries {
		stamp, ours := strings.CutPrefix(e.Name(), prefix)
		if at, err := time.Parse(stampLayout+backupSuffix, stamp); ours && err == nil && e.Name() <= newest {
			stamps = append(stamps, at)
		}
		if strings.HasPrefix(e.Name(), "."+prefix) {
			drafts = append(drafts, strings.TrimPrefix(strings.TrimSuffix(e.Name(), ".new"), "."))
		}
	}
	for _, name := range drafts {
		wholefile.DropDraft(filepath.Join(string(d), name))
	}
	var errs []error
	for _, at := range surplus(stamps, n, every) {
		old := prefix + at.Format(stampLayout)
		for _, suffix := range []string{restrictionsSuffix, incrementSuffix, backupSuffix} {
			if err := os.Remove(filepath.Join(string(d), old+suffix)); !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

// surplus selects the backups to remove, from ascending times.
// A backup is extra if it follows the last scheduled one within the interval.
// The last n scheduled backups stay, and so does the newest of all. Other extra backups stay only while there are no more than n in all.
func surplus(all []time.Time, n int, every time.Duration) []time.Time {
	var scheduled, extra []time.Time
	for i, at := range all {
		switch {
		case i == 0 || at.Sub(scheduled[len(scheduled)-1]) >= every.Truncate(time.Second):
			scheduled = append(scheduled, at)
		case i < len(all)-1:
			extra = append(extra, at)
		}
	}
	return slices.Concat(scheduled[:max(0, len(scheduled)-n)], extra[:min(len(extra), max(0, len(all)-n))])
}
