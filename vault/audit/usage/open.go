package usage

import (
	"errors"
	"fmt"
	"os"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Open opens a node's log and begins it anew with a record of this start; Run writes. What a crash left of a record at the end is cut off. A
// last segment that is damaged otherwise is refused with *Damage: somebody should look at it before more is put behind it.
func Open(cfg Config) (*Log, error) {
	if cfg.MaxBytes == 0 {
		cfg.MaxBytes = DefaultMaxBytes
	}
	if cfg.SegmentBytes == 0 {
		cfg.SegmentBytes = defaultSegmentBytes
	}
	ownSync := cfg.Sync != nil
	if !ownSync {
		cfg.Sync = (*os.File).Sync
	}
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("usage log: %w", err)
	}
	l := &Log{
		cfg: cfg, kick: make(chan struct{}, 1), stopped: make(chan struct{}), spare: make([]byte, 0, bufferBytes),
		before: map[operation]latestUses{}, refusals: newRefusals(),
	}
	l.room.rotate = make(chan chan struct{})
	cut, err := l.resume()
	if err != nil {
		return nil, err
	}
	l.index = newIndex(l, ownSync)
	l.inherited = &inheritance{cfg: &l.cfg, noSync: ownSync}
	l.readers, l.durableHash = l.newReaders(), l.head
	if l.total, err = sizeOf(cfg.Dir); err != nil {
		return nil, fmt.Errorf("usage log: %w", err)
	}
	if err = l.openMark(); err != nil {
		return nil, fmt.Errorf("usage log: %w", err)
	}
	lost := l.marked
	if err = l.judgeSize(); err != nil {
		return nil, fmt.Errorf("usage log: %w", err)
	}
	l.pending = newBatch(make([]byte, 0, bufferBytes), l.next)
	if l.file == nil || l.file.Size >= cfg.SegmentBytes {
		l.pending.link = true
		l.next++
	}
	start := Entry{Time: cfg.Now(), Node: cfg.Node, Boot: cfg.Boot, Cut: cut}
	l.add(func(b []byte) []byte { return appendStart(b, &start) })
	switch {
	case l.whole: // all was counted
	case !lost.IsZero():
		l.add(func(b []byte) []byte { return appendLost(b, start.Time, lost) })
	case l.file != nil:
		l.add(func(b []byte) []byte { return appendHead(b, KindCrash, start.Time.UnixNano()) })
	}
	l.wake() // until the start is on the disk, nobody could tell that this process was there
	if cut > 0 {
		cfg.Logger.Warn("the usage log ended inside a record, as after a crash: it was cut off", "bytes", cut, "record", l.durable)
	}
	return l, nil
}

// resume finds the end of the log and opens it for more. cut is how many bytes of a torn record went.
func (l *Log) resume() (cut uint64, err error) {
	paths, err := segment.List(l.cfg.Dir)
	if err != nil {
		return 0, fmt.Errorf("usage log: %w", err)
	}
	unwritten := false
	for len(paths) > 0 {
		last := paths[len(paths)-1]
		paths = paths[:len(paths)-1]
		w := walker{path: last, key: l.cfg.Key, visit: l.remember}
		if len(paths) > 0 {
			if w.expect, w.follows, err = endOf(paths[len(paths)-1]); err != nil {
				return 0, err
			}
			// The last file may be new, see Rotate. Damage in the one before is for usage verify to report.
			_, _ = (&walker{path: paths[len(paths)-1], key: l.cfg.Key, visit: l.remember}).file()
		}
		f, err := w.file()
		if d, ok := errors.AsType[*Damage](err); ok && d.Number == f.First && errors.Is(d.cause, errKey) {
			return 0, fmt.Errorf("%w. If this node has a new token, move the whole folder %s to an archive: custodians can open it (conclave help at-rest)", err, l.cfg.Dir)
		}
		if errors.Is(err, release.ErrNewer) {
			return 0, err
		}
		if err != nil {
			return 0, fmt.Errorf("%w; see with: conclave usage verify, and move the file to where it is kept as evidence", err)
		}
		if f.Count == 0 { // a crash while it was made: nothing of it was durable
			if err := errors.Join(os.Remove(last), segment.SyncDir(l.cfg.Dir)); err != nil {
				return 0, fmt.Errorf("usage log: %w", err)
			}
			unwritten = true
			continue
		}
		l.file, l.head, l.next, l.durable = f, w.head, f.End(), f.End()
		l.whole = l.whole && !unwritten && !f.Torn
		cut, err = l.openEnd()
		if err != nil {
			return 0, fmt.Errorf("usage log: %w", err)
		}
		return cut, nil
	}
	return 0, nil
}

// Version names a version of a key.
type Version struct {
	KeyID   string
	Version uint32
}

// openEnd opens the last file for appending, without what is torn.
func (l *Log) openEnd() (cut uint64, err error) {
	if l.active, err = os.OpenFile(l.file.Path, os.O_RDWR, 0o600); err != nil {
		return 0, err
	}
	l.content = make([]byte, l.file.Size)
	if _, err := l.active.ReadAt(l.content, 0); err != nil {
		return 0, err
	}
	info, err := l.active.Stat()
	if err != nil {
		return 0, err
	}
	if !l.file.Torn {
		// A killed process may have left records that are not synced. They must be durable before another file follows.
		return 0, l.cfg.Sync(l.active)
	}
	l.file.Torn = false
	return uint64(info.Size() - l.file.Size), errors.Join(l.active.Truncate(l.file.Size), l.cfg.Sync(l.active))
}

// openSegment scans a segment of the current layout.
func openSegment(path string) (*segment.File, error) {
	return segment.Open(path, magic, new(walker).sum)
}

// sum is the log's segment.Sum. A segment's first record contains the hash that it continues.
func (w *walker) sum(previous segment.Hash, r segment.Record) segment.Hash {
	if e, err := w.inClear(r); err == nil && e.Kind == KindSegment {
		previous = e.previous
	}
	return chain(previous, r.Number, r.Data)
}

// endOf is where a segment that is not the last one ends: the hash beside its last record, and the number behind it.
func endOf(path string) (*segment.Hash, uint64, error) {
	f, err := openSegment(path)
	if err != nil {
		return nil, 0, fmt.Errorf("usage log: %w", err)
	}
	if f.Damage != nil || f.Torn || f.Count == 0 {
		return nil, 0, &Damage{Path: path, Number: f.End(), Reason: "the file is damaged or cut, and it is not the last file"}
	}
	recs, err := f.Read(f.End()-1, 1, readStepBytes)
	if err != nil {
		return nil, 0, fmt.Errorf("usage log: %w", err)
	}
	return &recs[0].Hash, f.End(), nil
}

// Close ends a log that Run does not write any more. Nothing is flushed.
func (l *Log) Close() error {
	l.index.close()
	l.inherited.close()
	return l.close(nil)
}
