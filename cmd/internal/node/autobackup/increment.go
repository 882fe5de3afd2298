package autobackup

import (
	"cmp"
	"context"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

const incrementSuffix = ".increment"

// routineEvery is how long after the last backup or increment a routine change, such as a payment, causes another.
const routineEvery = time.Hour

// Each increment repeats the one before, so that a restore needs only two files. A full backup ends the repetition once the increments
// together have outgrownFactor times the bytes of their backup, or of leastOutgrown if the backup is smaller.
const (
	outgrownFactor = 2
	leastOutgrown  = 16 << 20
)

// Increment is the file beside a backup with all that has changed since.
func Increment(backup string) string {
	return strings.TrimSuffix(backup, backupSuffix) + incrementSuffix
}

// increments is what a schedule knows of the changes that are newer than its last backup. Schedule.mu guards all but reading.
type increments struct {
	looked  time.Time // when the log was last read; the node cannot have been late with a new event before
	backlog backlog
	trouble string

	wantsFull bool          // no increment can or should be written to the last backup
	wake      chan struct{} // wakes the loop for backups
	rebased   chan struct{} // wakes the loop for increments

	reading sync.Mutex // held while the backlog is brought up to date
}

// backlog sums up the events of the lifecycle log that the last backup and its increment lack.
type backlog struct {
	from, next     uint64    // the leaves that were read
	administrative uint64    // the size of the log after the last administrative change among them; 0: there is none
	routine        bool      // whether a routine change is among them
	due            time.Time // since when an increment has been due; zero: none is
}

// unsaved returns the backlog. It starts again when the files reach further, and also when they reach less far: a backup lacks what
// happened while it was written, even if the increment of the previous backup has it. The caller holds s.mu.
func (s *Schedule) unsaved() backlog {
	if from := s.last.covered(); s.fresh.backlog.from != from {
		return backlog{from: from, next: from}
	}
	return s.fresh.backlog
}

// covered is how many events the backup and its increment have.
func (last saved) covered() uint64 { return max(last.Events, last.Increment) }

// Unsaved is since when a change has been due at the destination; zero if none is.
func (s *Schedule) Unsaved() time.Time { return s.pending().due }

func (s *Schedule) pending() backlog {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unsaved()
}

// saveIncrement brings the changes that are due to the destination: in an increment, or else by asking for a full backup.
func (s *Schedule) saveIncrement(ctx context.Context, from Source) {
	if tooEarly(from) {
		return
	}
	last, state := s.latest(), from.State()
	if last.Increment != 0 && !s.place.has(ctx, Increment(last.Name)) { // somebody removed it
		s.mu.Lock()
		s.last.Increment, s.last.IncrementIndex, s.last.IncrementTime = 0, 0, time.Time{}
		s.mu.Unlock()
	}
	var err error
	switch {
	case !s.noticeChanges(ctx, from):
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
		s.log.Error("changes made since the last backup are not saved yet; trying again", "err", err)
	}
	if s.fresh.trouble = ""; err != nil {
		s.fresh.trouble = "changes made since the last backup are not saved next to it yet: " + err.Error()
	}
}

// watchLog keeps Unsaved current from the log and the clock alone. It has a loop of its own, because the others may
// be waiting for the destination.
func (s *Schedule) watchLog(ctx context.Context, from Source) {
	if !tooEarly(from) {
		s.noticeChanges(ctx, from)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.looked = s.now() // otherwise the whole wait would count as a delay once it ends
}

// noticeChanges adds the new events to the backlog, and reports whether an increment is due. It is if the log cannot be read.
func (s *Schedule) noticeChanges(ctx context.Context, from Source) bool {
	s.fresh.reading.Lock()
	defer s.fresh.reading.Unlock()
	b, now := s.pending(), s.now()
	last := s.latest() // if a file was saved since the line above, unsaved discards b
	err := from.EachEvent(ctx, b.next, from.State().Tree().Size, func(e fsm.Event) {
		b.next = e.Leaf + 1
		b.routine = b.routine || e.Urgency() == fsm.Routine
		if e.Urgency() == fsm.Administrative {
			b.administrative, b.due = b.next, cmp.Or(b.due, later(e.Time.Time(), s.fresh.looked))
		}
	})
	enrolled := b.routine && from.State().Factors().CountConfirmed() != last.Factors
	if err != nil || enrolled || b.routine && elapsed(now, cmp.Or(last.IncrementTime, last.Time), routineEvery) {
		b.due = cmp.Or(b.due, now)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.backlog, s.fresh.looked = b, now
	return !s.unsaved().due.IsZero()
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (s *Schedule) askForFull() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.wantsFull = true
	signal(s.fresh.wake)
}

func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

func (s *Schedule) fullIsWanted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fresh.wantsFull && (!s.unsaved().due.IsZero() || s.last.outgrown())
}

func (last saved) outgrown() bool { return last.written > outgrownFactor*max(last.size, leastOutgrown) }

func (s *Schedule) increment(ctx context.Context, from Source, last saved) error {
	var m backup.Manifest
	var size counter
	factors := from.State().Factors().CountConfirmed()
	if _, err := s.mounted(ctx); err != nil {
		return err
	}
	err := s.place.put(ctx, Increment(last.Name), func(ctx context.Context, w io.Writer) (err error) {
		m, err = from.SaveIncrement(ctx, io.MultiWriter(w, &size), last.base)
		return err
	})
	if err != nil {
		return err
	}
	err = s.note(func(now *saved) {
		if now.Name == last.Name { // else the next look does it beside the new one
			now.Increment, now.IncrementIndex, now.IncrementTime = m.Log.Size, m.Index, s.now()
			now.Factors, now.written = factors, now.written+size
		}
	})
	if s.latest().outgrown() {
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
