package usage

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

const (
	// SummaryFile is the summary's name, beside the segments.
	SummaryFile = "summary.db"
	// saveEvery is how long counts stay in memory alone. After a crash they are read from the log again.
	saveEvery = time.Minute
	// summaryShare: the summary's contents take at most one such part of the log's size.
	summaryShare = 16
)

var errScarce = errors.New("the disk has no space for it")

// index maintains the summary of a log. Its locks are taken in the order turn, Log.mu, mu.
type index struct {
	log           *Log
	opened        Head // of the log, before this process wrote to it
	noSync        bool
	dirty, urgent chan struct{}

	// turn is held for one bounded step of work on the disk, and guards the next three fields.
	turn   chan struct{}
	store  *store // nil until it is loaded
	tail   *Tail
	closed bool

	mu     sync.Mutex
	loaded bool
	folded
}

func newIndex(l *Log, noSync bool) *index {
	x := &index{log: l, opened: Head{l.durable, l.head}, noSync: noSync}
	x.dirty, x.urgent, x.turn = make(chan struct{}, 1), make(chan struct{}, 1), make(chan struct{}, 1)
	x.cells, x.witnessed = map[cell]*period{}, l.durable
	return x
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// changed schedules a save. mu is held.
func (x *index) changed() {
	if signal(x.dirty); len(x.cells) >= saveCells {
		signal(x.urgent)
	}
}

// run keeps the summary current until ctx ends. It has no timer while nothing is used, and no error ends it.
func (x *index) run(ctx context.Context) {
	var due <-chan time.Time
	for urgent := x.urgent; ; {
		dirty, save := x.dirty, false
		if due != nil {
			dirty = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-dirty:
			due = time.After(saveEvery)
			continue
		case <-due:
			due, save = nil, true
		case <-urgent:
		}
		err := x.advance(ctx, x.log.Durable(), save)
		if urgent = x.urgent; err != nil && ctx.Err() == nil {
			x.log.cfg.Logger.Warn("the usage summary could not be updated; the next try is in a minute", "err", err)
			due, urgent = time.After(saveEvery), nil
		}
	}
}

// advance folds the records below end, and saves if it is told to or memory demands it. Queries get their turns in between.
func (x *index) advance(ctx context.Context, end uint64, save bool) (err error) {
	for done := false; !done && err == nil; {
		err = x.step(ctx, func() error {
			next, cells := x.position()
			switch {
			case next < end && cells < saveCells:
				return x.readLog()
			case !save && cells < saveCells && len(x.store.queue) == 0 && !x.store.oversized():
				done = true
				return nil
			case x.log.cfg.Disk.Scarce(space.Bulk):
				return errScarce
			case len(x.store.queue) > 0:
				return x.store.merge(x.log.Now())
			case x.store.oversized():
				return x.store.evict()
			}
			save = save && next < end
			return x.save()
		})
	}
	return err
}

func (x *index) position() (next uint64, cells int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.Head.Next, len(x.cells)
}

// step runs work with the store loaded. If the file turns out to be damaged, work runs once more on an empty summary.
func (x *index) step(ctx context.Context, work func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case x.turn <- struct{}{}:
		defer func() { <-x.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	try := func() error {
		if err := x.load(); err != nil {
			return err
		}
		return work()
	}
	err := try()
	if !errors.Is(err, errDamaged) {
		return err
	}
	x.log.cfg.Logger.Warn("the usage summary is rebuilt from the usage log", "file", x.path(), "err", err)
	if err := x.discard(); err != nil {
		return err
	}
	return try()
}

func (x *index) path() string { return filepath.Join(x.log.cfg.Dir, SummaryFile) }

func (x *index) load() error {
	if x.closed {
		return ErrClosed
	}
	if x.store != nil {
		return nil
	}
	s, spans, err := openStore(x.path(), x.log.cfg.Key, x.log.cfg.MaxBytes/summaryShare, x.noSync)
	if err != nil {
		return err
	}
	p := s.state.Progress
	lacks := p.Head.Next > x.opened.Next
	if !lacks && p.Head != x.opened && p.Head.Hash != (segment.Hash{}) {
		if lacks, err = x.log.Lacks(p.Head); err != nil {
			return errors.Join(err, s.close())
		}
	}
	if lacks { // the callers remain true, but nobody can tell which of the present records they include
		p.Head, p.Gaps, spans = x.opened, withGap(p.Gaps, GapTruncated, time.Time{}, x.log.Now()), nil
		s.spansSaved = 0
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	p.Gaps = slices.Concat(p.Gaps, x.Gaps)
	x.store, x.loaded, x.progress, x.spans = s, true, p, spans
	return nil
}

// discard removes the summary, which is then rebuilt from the first record.
func (x *index) discard() error {
	if x.store != nil {
		_ = x.store.close() // it is damaged anyway
		x.store, x.tail = nil, nil
		durable := x.log.Durable()
		x.mu.Lock()
		x.loaded, x.folded = false, folded{cells: map[cell]*period{}, witnessed: durable}
		x.mu.Unlock()
	}
	signal(x.urgent)
	return os.RemoveAll(x.path())
}

// readLog folds some of the records that the summary did not get as they were written.
func (x *index) readLog() error {
	next, _ := x.position()
	if x.tail == nil {
		x.tail = x.log.Tail(next)
	}
	x.tail.Skip(next)
	x.log.room.reading.RLock()
	entries, err := x.tail.Read(spanRecords)
	x.log.room.reading.RUnlock()
	head := Head{x.tail.next, x.tail.w.head}
	if err != nil {
		x.tail = nil
		return err
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := range entries {
		e := &entries[i]
		if e.Kind == KindStart && e.Sequence >= x.Head.Next && e.Sequence < x.witnessed || e.Kind == KindHole {
			x.PublicSince = x.log.Now()
		}
		x.fold(e)
	}
	if len(entries) > 0 && !x.Hole && x.Head.Next == head.Next {
		x.Head = head
	}
	x.changed()
	return nil
}

// save moves the cells to the disk, in one transaction with the position in the log that they reach.
func (x *index) save() error {
	var oldest uint64
	if paths, _ := segment.List(x.log.cfg.Dir); len(paths) > 0 {
		oldest, _ = segment.FirstOf(paths[0]) // after an error no span is dropped
	}
	x.mu.Lock()
	cells, p := x.cells, x.progress
	x.cells, x.spans = map[cell]*period{}, slices.DeleteFunc(x.spans, func(s span) bool { return s.End <= oldest })
	var spans []span
	if i := slices.IndexFunc(x.spans, func(s span) bool { return s.End > x.store.spansSaved }); i >= 0 {
		spans = slices.Clone(x.spans[i:])
		if last := &spans[len(spans)-1]; last.wide != nil {
			last.wide = new(*last.wide) // the writer still adds to the original
		}
	}
	x.mu.Unlock()
	if len(cells) == 0 && p.Head == x.store.state.Progress.Head && slices.Equal(p.Gaps, x.store.state.Progress.Gaps) {
		return nil
	}
	changes := make(histories, len(cells))
	for c, uses := range cells {
		changes.addCell(c, *uses)
	}
	err := x.store.stage(p, changes, spans, oldest)
	if err != nil {
		x.mu.Lock()
		defer x.mu.Unlock()
		for c, uses := range cells {
			if since := x.cells[c]; since != nil {
				uses.add(*since)
			}
			x.cells[c] = uses
		}
	}
	return err
}

// keep saves the summary of the records below end, whose file is about to leave. A failure must not keep the log full.
func (x *index) keep(ctx context.Context, end uint64) {
	var saved bool
	err := x.step(ctx, func() error { saved = x.store.state.Progress.Head.Next >= end; return nil })
	if err == nil && !saved {
		err = x.advance(ctx, end, true)
	}
	if err != nil && ctx.Err() == nil {
		x.log.cfg.Logger.Warn("a file of the usage log leaves before the usage summary has saved its uses", "err", err)
	}
}

// finish saves what only memory has, when the log has ended. It does not wait for a rebuild.
func (x *index) finish(ctx context.Context) {
	if err := x.step(ctx, x.save); err != nil {
		x.log.cfg.Logger.Warn("the usage summary could not be saved; the next start reads the usage log instead", "err", err)
	}
	x.close()
}

func (x *index) close() {
	x.turn <- struct{}{}
	defer func() { <-x.turn }()
	if x.store != nil {
		_ = x.store.close() // every transaction was synced
	}
	x.store, x.closed = nil, true
}
