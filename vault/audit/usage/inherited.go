package usage

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// partialFiles matches the summaries that are still being received.
const partialFiles = "summary-*.partial"

var errNotInherited = errors.New("this node does not have that usage summary")

// Origin is the former node whose summary another node has inherited.
type Origin struct {
	Node     string
	Key      []byte    // its identity key
	JoinedAt time.Time // tells two memberships apart, because a node can join again with the same name and key
	BrokenAt time.Time // when its log was last found truncated; zero: never
}

// OriginID identifies an Origin on all nodes.
type OriginID string

// ID returns the origin's identifier, which is safe in a file name.
func (o Origin) ID() OriginID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %x %d", o.Node, o.Key, o.JoinedAt.UnixMilli()))
	return OriginID(hex.EncodeToString(sum[:16]))
}

// inheritance has the summaries of former nodes. Each is a file of its own that never changes.
type inheritance struct {
	cfg    *Config
	noSync bool

	mu     sync.Mutex
	held   map[OriginID]inheritedSummary // nil before the first load
	loaded bool
	closed bool
}

type inheritedSummary struct {
	origin Origin
	store  *store
	path   string
}

func (in *inheritance) path(id OriginID) string {
	return filepath.Join(in.cfg.Dir, "summary-"+string(id)+".db")
}

// Inherited lists the former nodes whose summaries this node has, in the order in which they joined.
func (l *Log) Inherited() (all []Origin) {
	in := l.inherited
	in.mu.Lock()
	defer in.mu.Unlock()
	in.load()
	for _, one := range in.held {
		all = append(all, one.origin)
	}
	slices.SortFunc(all, func(a, b Origin) int { return cmp.Or(a.JoinedAt.Compare(b.JoinedAt), cmp.Compare(a.Node, b.Node)) })
	return all
}

// load opens the files that are not open yet. mu is held.
func (in *inheritance) load() {
	if in.loaded || in.closed {
		return
	}
	if in.held == nil {
		in.held = map[OriginID]inheritedSummary{}
		partial, _ := filepath.Glob(filepath.Join(in.cfg.Dir, partialFiles))
		for _, path := range partial {
			_ = os.Remove(path) // a crash has left it, and it only takes space
		}
	}
	paths, _ := filepath.Glob(in.path("*"))
	for _, one := range in.held {
		paths = slices.DeleteFunc(paths, func(path string) bool { return path == one.path })
	}
	in.loaded = true
	for _, path := range paths {
		if err := in.open(path); errors.Is(err, errDamaged) {
			in.discard(path, err)
		} else if err != nil {
			in.loaded = false
			in.cfg.Logger.Warn("the usage summary of a former node cannot be opened", "file", path, "err", err)
		}
	}
}

func (in *inheritance) open(path string) error {
	s, _, err := openStore(path, in.cfg.Key, 0, true)
	if err != nil {
		return err
	}
	var o Origin
	err = s.view(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(storeFormat))
		if b == nil {
			return fmt.Errorf("%w: it is empty", errDamaged)
		}
		return s.decode([]byte{originKey}, b.Get([]byte{originKey}), &o)
	})
	if _, duplicate := in.held[o.ID()]; err != nil || duplicate {
		return errors.Join(err, s.close())
	}
	in.held[o.ID()] = inheritedSummary{o, s, path}
	return nil
}

func (in *inheritance) discard(path string, why error) {
	in.cfg.Logger.Warn("the usage summary of a former node is damaged; it is copied again if another node has it",
		"file", path, "err", errors.Join(why, os.Remove(path)))
}

// with runs work on one summary, and discards the summary if it turns out to be damaged.
func (in *inheritance) with(id OriginID, work func(*store) error) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.load()
	one, found := in.held[id]
	if !found {
		return errNotInherited
	}
	err := work(one.store)
	if errors.Is(err, errDamaged) {
		delete(in.held, id)
		in.discard(one.path, errors.Join(err, one.store.close()))
	}
	return err
}

func (in *inheritance) lookup(q Lookup) (found Found, err error) {
	err = in.with(q.Origin, func(s *store) error {
		found = s.coverage()
		found.Origin = q.Origin
		found.Gaps = slices.DeleteFunc(found.Gaps, func(g Gap) bool { return g.To.Before(q.Since) })
		return s.answer(q, nil, in.cfg.Now(), &found)
	})
	return found, err
}

// coverage says what an inherited summary lacks.
func (s *store) coverage() Found {
	p := s.state.Progress
	found := Found{Gaps: slices.Clone(p.Gaps), Began: p.Began, PublicSince: p.PublicSince}
	if !s.state.Evicted.IsZero() {
		found.Gaps = withGap(found.Gaps, GapEvicted, time.Time{}, s.state.Evicted)
	}
	return found
}

// Inherit stores the summary of a former node, unless this node has it. fetch returns the part after a position. The summary
// is durable when Inherit returns nil. After an error or a crash, no part of it is visible.
func (l *Log) Inherit(o Origin, fetch func(after []byte) (SummaryPart, error)) error {
	in := l.inherited
	if in.with(o.ID(), func(*store) error { return nil }) == nil {
		return nil
	}
	f, err := os.CreateTemp(l.cfg.Dir, partialFiles)
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // it is gone after a success
	if err := f.Close(); err != nil {
		return err
	}
	s, _, err := openStore(f.Name(), l.cfg.Key, l.cfg.MaxBytes/summaryShare, true)
	if err != nil {
		return err
	}
	if err := errors.Join(in.receive(s, o, fetch), s.close()); err != nil {
		return err
	}
	return in.publish(f.Name(), o.ID())
}

func (in *inheritance) receive(s *store, o Origin, fetch func(after []byte) (SummaryPart, error)) error {
	var after []byte
	for more := true; more; more = after != nil {
		if in.cfg.Disk.Scarce(space.Bulk) {
			return errScarce
		}
		part, err := fetch(after)
		if err == nil {
			err = s.addPart(o, part, in.cfg.Now())
		}
		for err == nil && s.oversized() {
			err = s.evict()
		}
		if err != nil {
			return err
		}
		after = part.Next
	}
	if in.noSync {
		return nil
	}
	return s.file.Sync()
}

func (s *store) addPart(o Origin, part SummaryPart, now time.Time) error {
	all := make(histories, len(part.Histories))
	for _, h := range part.Histories {
		h.compact(now, MaxLines)
		if len(h.Lines) > 0 {
			all[h.Of] = h.Lines
		}
	}
	return s.update(func(c *change) error {
		p := &c.state.Progress
		p.Began = part.Coverage.Began
		p.PublicSince = part.Coverage.PublicSince
		for _, g := range part.Coverage.Gaps {
			if g.Cause == GapIndexing { // this summary will never catch up
				g.Cause = GapMissing
			}
			p.Gaps = withGap(p.Gaps, g.Cause, g.From, g.To)
		}
		for _, chunk := range s.chunksOf(all) {
			for i := range chunk.changes {
				c.set(chunk.targets[i], &chunk.changes[i])
			}
		}
		c.set([]byte{originKey}, o)
		return nil
	})
}

// publish gives a complete file its name.
func (in *inheritance) publish(partial string, id OriginID) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed {
		return ErrClosed
	}
	if _, found := in.held[id]; found {
		return nil
	}
	err := os.Rename(partial, in.path(id))
	if err == nil && !in.noSync {
		err = segment.SyncDir(in.cfg.Dir)
	}
	if err != nil {
		return err
	}
	return in.open(in.path(id))
}

func (in *inheritance) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, one := range in.held {
		_ = one.store.close() // it was only read
	}
	clear(in.held)
	in.closed = true
}
