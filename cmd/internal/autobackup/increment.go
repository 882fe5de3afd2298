package autobackup

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/vault/custody/backup"
)

const incrementSuffix = ".increment"

// leastOutgrown is the size from which an increment that is larger than its backup is replaced by a full one. Each increment repeats
// the one before, so that a restore needs only two files.
const leastOutgrown = 16 << 20

// Increment is the file beside a backup with all that has changed since, up to the newest key material.
func Increment(backup string) string {
	return strings.TrimSuffix(backup, backupSuffix) + incrementSuffix
}

// increments is what a schedule knows of key material that is newer than its last backup. Schedule.mu guards all but writing.
type increments struct {
	started time.Time // of this process, which cannot have been late before
	next    uint64    // leaf of the lifecycle log before which nothing is unsaved
	since   time.Time // when the material at that leaf was made; zero: there is none
	trouble string

	wantsFull bool // no increment can or should be written to the last backup
	wake      chan struct{}

	writing sync.Mutex // held while one is written, which may hang longer than it is waited for
}

// covered is how many events the backup and its increment have.
func (last saved) covered() uint64 { return max(last.Events, last.Increment) }

// Unsaved is when the oldest key material was made that is not at the destination yet; zero if there is none.
func (s *Schedule) Unsaved() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fresh.next < s.last.covered() {
		return time.Time{}
	}
	return s.fresh.since
}

// saveIncrement brings new key material to the destination: in an increment, or else by asking for a full backup.
func (s *Schedule) saveIncrement(ctx context.Context, from Source) {
	last, state := s.latest(), from.State()
	if _, mastered := state.Master(); !mastered {
		return
	}
	if last.Increment != 0 && !s.place.has(Increment(last.Name)) { // somebody removed it
		last.Increment = 0
		s.mu.Lock()
		s.last.Increment, s.last.IncrementIndex, s.fresh.next = 0, 0, 0
		s.mu.Unlock()
	}
	var err error
	switch {
	case !s.noticeMaterial(ctx, from, last):
	case last.base == nil || last.Shares != dealing(state): // this process has written no backup that the present shares open
		s.askForFull()
	default:
		err = s.increment(ctx, from, last)
	}
	if ctx.Err() != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.fresh.trouble == "" {
		s.log.Error("key material made since the last backup is not saved yet; trying again", "err", err)
	}
	if s.fresh.trouble = ""; err != nil {
		s.fresh.trouble = "key material made since the last backup is not saved next to it yet: " + err.Error()
	}
}

// noticeMaterial looks for unsaved key material in the lifecycle log. A log that cannot be read is taken to have some.
func (s *Schedule) noticeMaterial(ctx context.Context, from Source, last saved) bool {
	s.mu.Lock()
	leaf, size := max(s.fresh.next, last.covered()), from.State().Tree().Size
	s.mu.Unlock()
	e, found, err := from.NextMaterial(ctx, leaf, size)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch f := &s.fresh; {
	case found:
		if f.next, f.since = e.Leaf, e.Time.Time(); f.since.Before(f.started) {
			f.since = f.started
		}
	case err == nil:
		f.next, f.since = size, time.Time{}
	case f.since.IsZero() || f.next != leaf:
		f.next, f.since = leaf, s.now()
	}
	return found || err != nil
}

func (s *Schedule) askForFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.wantsFull = true
	select {
	case s.fresh.wake <- struct{}{}:
	default:
	}
}

func (s *Schedule) fullIsWanted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fresh.wantsFull && (s.fresh.next >= s.last.covered() && !s.fresh.since.IsZero() || s.last.outgrown)
}

func (s *Schedule) increment(ctx context.Context, from Source, last saved) error {
	var m backup.Manifest
	var size counter
	err := patiently(ctx, func() error {
		if !s.fresh.writing.TryLock() {
			return errors.New("the previous attempt still hangs")
		}
		defer s.fresh.writing.Unlock()
		if _, err := s.mounted(); err != nil {
			return err
		}
		return s.place.put(ctx, Increment(last.Name), func(ctx context.Context, w io.Writer) (err error) {
			m, err = from.SaveIncrement(ctx, io.MultiWriter(w, &size), last.base)
			return err
		})
	})
	if err != nil {
		return err
	}
	outgrown := size > max(last.size, leastOutgrown)
	err = s.note(func(now *saved) {
		if now.Name == last.Name { // else the next look does it beside the new one
			now.Increment, now.IncrementIndex, now.outgrown = m.Log.Size, m.Index, outgrown
		}
	})
	if outgrown {
		s.askForFull()
	}
	return err
}

// counter counts the bytes that are written to it.
type counter int64

func (c *counter) Write(b []byte) (int, error) {
	*c += counter(len(b))
	return len(b), nil
}
