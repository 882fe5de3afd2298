package journal

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// segmentBytes is where a new segment begins: small enough to check one at a time, large enough to keep their number low.
const segmentBytes = 8 << 20

// Errors of the journal.
var (
	// ErrTooLarge: a record is longer than MaxRecord.
	ErrTooLarge = errors.New("journal: the record is too large")
	// ErrDiffers: a record is whole and is not the one that the log yields for its leaf. That is no damage: this disk has another history.
	ErrDiffers = errors.New("journal: the stored event is intact, but differs from the one that the raft log gives")
	// ErrKey: an intact record does not open.
	ErrKey = errors.New("this log key does not open it: the key is another node's, or the record was forged")
	// ErrClosed: the journal is closed.
	ErrClosed = errors.New("journal: closed")
)

// Journal is a directory of segments.
type Journal struct {
	dir   string
	key   *datakey.Key
	stamp func(data []byte) int64 // see StampBy
	disk  *space.Disk             // see Reserve

	floor atomic.Pointer[Floor] // stored under mu

	mu       sync.Mutex
	segments []*segment.File // by first leaf; a later one wins where two overlap
	active   *os.File        // the last segment, open for appending; nil if the next append starts a new one
	dirty    bool
	closed   bool
	failed   error // the first error of a write or fsync: what they wrote is unknown, so everything after it is refused
	buf      []byte
	tree     *tree
	replayed *segment.Reader // where a replay is that compares what is there; nil: there is none

	subject  func(data []byte) (string, bool) // see IndexBy
	indexing sync.Mutex                       // one lookup at a time; before mu
	indexes  map[*segment.File]*segmentIndex  // under indexing
}

// Open scans the segments in dir, which is made (0700) if missing. Records are sealed under key. One that it does not open counts as damaged, so the caller makes sure
// that the key is this directory's.
func Open(dir string, key *datakey.Key) (*Journal, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	floor, err := FloorIn(dir, key)
	if err != nil && !errors.Is(err, ErrKey) { // without its floor the journal has a gap, and whoever closes that sets the floor anew
		return nil, fmt.Errorf("journal: %w", err)
	}
	j, err := scan(dir, key, floor)
	if err != nil {
		return nil, err
	}
	for _, s := range j.segments {
		if s.Count == 0 && s.Torn { // made, never filled: its name would be in the way
			if err := os.Remove(s.Path); err != nil {
				return nil, fmt.Errorf("journal: %w", err)
			}
		}
	}
	j.segments = slices.DeleteFunc(j.segments, func(s *segment.File) bool { return s.Count == 0 && s.Torn })
	if err := j.openTree(); err != nil {
		return nil, err
	}
	if err := j.sweep(); err != nil {
		return nil, errors.Join(fmt.Errorf("journal: %w", err), j.Close())
	}
	return j, nil
}

// scan finds the segments in dir, and writes nothing.
func scan(dir string, key *datakey.Key, floor Floor) (*Journal, error) {
	paths, err := segment.List(dir)
	if err != nil {
		return nil, fmt.Errorf("journal: %w", err)
	}
	j := &Journal{dir: dir, key: key, subject: func([]byte) (string, bool) { return "", false }}
	j.floor.Store(&floor)
	j.indexes = map[*segment.File]*segmentIndex{}
	for _, p := range paths {
		s, err := segment.Open(p, magic, storedSum)
		if err != nil {
			return nil, fmt.Errorf("journal: %w", err)
		}
		j.segments = append(j.segments, s)
	}
	return j, nil
}

// openTree opens the stored tree, of which no more is believed than there are records for.
func (j *Journal) openTree() (err error) {
	if j.tree, err = openTree(j.dir, j.key, &j.floor); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	if from, to := j.gap(j.tree.size); from < to {
		err = j.tree.cut(from)
	}
	if err == nil {
		err = j.extend()
	}
	if err != nil {
		return errors.Join(fmt.Errorf("journal: %w", err), j.tree.f.Close())
	}
	return nil
}

// Reserve has the journal go on with the reserve of a disk when that is full; before the first append.
func (j *Journal) Reserve(disk *space.Disk) {
	j.disk, j.tree.disk = disk, disk
	disk.Grows(j.tree.f.Name)
	disk.Grows(func() string {
		j.mu.Lock()
		defer j.mu.Unlock()
		if j.active == nil {
			return ""
		}
		return j.active.Name()
	})
}

// Next is the leaf behind the last record: what an append without a gap brings.
func (j *Journal) Next() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.next()
}

func (j *Journal) next() uint64 {
	end := j.Floor().Leaf
	for _, s := range j.segments {
		end = max(end, s.End())
	}
	return end
}

// find returns the segment that holds leaf, or nil.
func (j *Journal) find(leaf uint64) *segment.File {
	for _, s := range slices.Backward(j.segments) {
		if s.First <= leaf && leaf < s.End() {
			return s
		}
	}
	return nil
}

// Append stores data as leaf. A leaf that is there already is left as it is: Append returns a *Damage if its bytes are broken and
// ErrDiffers if they are others, and the caller decides whom to tell; nothing is overwritten. A leaf beyond Next leaves a gap.
func (j *Journal) Append(leaf uint64, data []byte) error {
	return j.AppendAll(leaf, [][]byte{data})
}

// AppendAll is Append for consecutive leaves, with one write for all. What is wrong with leaves that are there is joined.
func (j *Journal) AppendAll(first uint64, data [][]byte) error {
	for _, d := range data {
		if len(d) > MaxRecord {
			return fmt.Errorf("%w: %d bytes, at most %d", ErrTooLarge, len(d), MaxRecord)
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return err
	}
	if floor := j.Floor().Leaf; first < floor { // a replay brings what has left
		first, data = floor, data[min(floor-first, uint64(len(data))):]
	}
	var damaged error
	for len(data) > 0 {
		if s := j.find(first); s != nil {
			damaged = errors.Join(damaged, j.compare(s, first, data[0]))
			first, data = first+1, data[1:]
			continue
		}
		j.endReplay()
		n := j.run(first, data)
		if err := j.write(first, data[:n]); err != nil {
			return j.fail(err)
		}
		first, data = first+uint64(n), data[n:]
	}
	return damaged
}

// run is how many of the records can be written in one piece: not beyond a leaf that is there, nor beyond a segment's size.
func (j *Journal) run(first uint64, data [][]byte) int {
	n, bytes := 1, len(data[0])
	for n < len(data) && bytes < segmentBytes/8 && j.find(first+uint64(n)) == nil {
		bytes += len(data[n])
		n++
	}
	return n
}

// write appends records that are not there, and their hashes to the tree if it reaches to them.
func (j *Journal) write(first uint64, data [][]byte) error {
	s, err := j.writable(first)
	if err != nil {
		return err
	}
	j.buf = j.buf[:0]
	ends := make([]int, len(data))
	hashes := make([]tlog.Hash, len(data))
	for i, d := range data {
		j.buf, hashes[i] = j.appendRecord(j.buf, first+uint64(i), d, i == len(data)-1), tlog.RecordHash(d)
		ends[i] = len(j.buf)
	}
	err = j.disk.Write(space.Vital, func() error {
		_, err := j.active.WriteAt(j.buf, s.Size)
		return err
	})
	if err != nil {
		return err
	}
	start := 0
	for _, end := range ends {
		s.Add(int64(end - start))
		start = end
	}
	j.dirty = true
	if j.tree.size != first {
		return nil
	}
	if err := j.tree.add(hashes...); err != nil {
		return err
	}
	if j.find(j.tree.size) != nil { // that was the gap before records that are there
		return j.extend()
	}
	return nil
}

// usable refuses work on a journal that is closed or has failed.
func (j *Journal) usable() error {
	if j.closed {
		return ErrClosed
	}
	return j.failed
}

// fail keeps the first failure for good. Linux reports a lost write once; the next fsync would succeed over the hole.
func (j *Journal) fail(err error) error {
	if j.failed == nil {
		j.failed = fmt.Errorf("journal: %w", err)
	}
	return j.failed
}

func (j *Journal) compare(s *segment.File, leaf uint64, data []byte) error {
	r, err := j.replay(s, leaf)
	if err != nil {
		return err
	}
	rec, err := r.Next()
	if err != nil {
		j.endReplay()
		return err
	}
	switch there := j.open(rec).Data; {
	case there == nil:
		return changed(leaf)
	case bytes.Equal(there, data):
		return nil
	}
	return fmt.Errorf("%w: leaf %d", ErrDiffers, leaf)
}

// replay reads on where the last comparison was: a node that starts compares all leaves since its latest snapshot, and to find each anew
// would take many times as long as to write it did.
func (j *Journal) replay(s *segment.File, leaf uint64) (*segment.Reader, error) {
	if j.replayed != nil && j.replayed.Reads(s) && j.replayed.At == leaf {
		return j.replayed, nil
	}
	j.endReplay()
	r, err := s.From(leaf)
	j.replayed = r
	return r, err
}

func (j *Journal) endReplay() {
	if j.replayed != nil {
		_ = j.replayed.Close() // it was only read
		j.replayed = nil
	}
}

// writable returns the segment to which leaf can be appended, making one if needed.
func (j *Journal) writable(leaf uint64) (*segment.File, error) {
	for _, s := range slices.Backward(j.segments) { // on a full disk the last one goes on, because it has blocks already
		room := s.Size < segmentBytes && s.First >= j.Floor().Leaf // one that the floor has reached ends, so that it can leave some day
		if s.End() == leaf && !s.Torn && s.Damage == nil && (room || j.disk.Report().Low) {
			return s, j.activate(s)
		}
	}
	if err := errors.Join(j.trim(), j.retire()); err != nil {
		return nil, err
	}
	var s *segment.File
	err := j.disk.Write(space.Vital, func() (err error) {
		s, err = segment.Create(j.dir, magic, leaf)
		return err
	})
	if err != nil {
		return nil, err
	}
	at, _ := slices.BinarySearchFunc(j.segments, s, func(a, b *segment.File) int { return segment.InOrder(a.Path, b.Path) })
	j.segments = slices.Insert(j.segments, at, s)
	return s, j.activate(s)
}

func (j *Journal) activate(s *segment.File) error {
	if j.active != nil && j.active.Name() == s.Path {
		return nil
	}
	if err := j.retire(); err != nil {
		return err
	}
	f, err := os.OpenFile(s.Path, os.O_RDWR, 0o600)
	j.active = f
	return err
}

// trim gives back the blocks beyond the end of the active segment, see Reserve.
func (j *Journal) trim() error {
	if j.active == nil || j.disk == nil {
		return nil
	}
	info, err := j.active.Stat()
	if err != nil {
		return err
	}
	return j.active.Truncate(info.Size())
}

// retire makes the active segment durable and closes it.
func (j *Journal) retire() error {
	if j.active == nil {
		return nil
	}
	err := errors.Join(j.active.Sync(), j.active.Close(), j.tree.sync())
	j.active, j.dirty = nil, false
	return err
}

// Fill stores records that a peer sent for the gap that begins at from, durably; the caller has verified them. Records that are
// there already are left alone.
func (j *Journal) Fill(from uint64, data [][]byte) error {
	if err := j.AppendAll(from, data); err != nil {
		return err
	}
	return j.Sync()
}

// Gap returns the first range [from, to) between the floor and size of which no record is there; from == to if there is none.
func (j *Journal) Gap(size uint64) (from, to uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.gap(size)
}

func (j *Journal) gap(size uint64) (from, to uint64) {
	for from = j.Floor().Leaf; from < size; {
		s := j.find(from)
		if s == nil {
			break
		}
		from = s.End()
	}
	if from >= size {
		return size, size
	}
	to = size
	for _, s := range j.segments {
		if s.First > from && s.Count > 0 {
			to = min(to, s.First)
		}
	}
	return from, to
}

// Sync makes everything appended so far durable. An error is final for the process: what a failed fsync wrote is unknown.
func (j *Journal) Sync() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return err
	}
	if !j.dirty || j.active == nil {
		return nil
	}
	if err := errors.Join(j.active.Sync(), j.tree.sync()); err != nil {
		return j.fail(err)
	}
	j.dirty = false
	return nil
}

// Read returns consecutive records from leaf from, as the disk holds them now: at most limit, and about maxBytes. The records
// before damage are returned with a nil error; a read that begins at damage returns *Damage. A record that was changed is returned
// too, and does not verify. ErrDropped below the floor.
func (j *Journal) Read(from uint64, limit, maxBytes int) ([]Record, error) {
	s, err := j.locate(from)
	if s == nil || err != nil {
		return nil, err
	}
	recs, err := j.readRecords(s, from, limit, maxBytes)
	if f := j.floor.Load(); err != nil && from < f.Leaf { // its file went meanwhile
		return nil, f.dropped()
	}
	return recs, err
}

// locate returns the segment that holds leaf as it is now, nil behind the end. A copy, so that readers do not hold up the appends
// that the state machine waits for.
func (j *Journal) locate(leaf uint64) (*segment.File, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil, ErrClosed
	}
	if f := j.floor.Load(); leaf < f.Leaf {
		return nil, f.dropped()
	}
	if d := j.damaged(leaf); d != nil {
		return nil, d
	}
	if s := j.find(leaf); s != nil {
		now := *s
		return &now, nil
	}
	if leaf < j.next() {
		return nil, &Damage{Number: leaf, Reason: "no record is stored here"}
	}
	return nil, nil
}

// damaged keeps a broken header in sight even after its leaves came again into another segment: it is evidence.
func (j *Journal) damaged(leaf uint64) *Damage {
	for _, s := range j.segments {
		if s.Damage != nil && s.Damage.Number == leaf {
			return s.Damage
		}
	}
	return nil
}

// Close makes the journal durable and closes it.
func (j *Journal) Close() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.closed {
		return nil
	}
	j.closed = true
	j.endReplay()
	return errors.Join(j.retire(), j.tree.sync(), j.tree.f.Close())
}
