package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"iter"
	"maps"
	"os"
	"slices"
	"sort"
	"strings"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// An index stands beside a segment that is full: for each record a keyed hash of its subject and its place, sorted, so that the
// events of one key are found without reading the log. It is derived, checked by a CRC, and made anew where it is missing or
// does not fit. The segment that still grows has its index in memory. IndexAhead makes both before anybody asks.
//
// The file: magic ‖ u64 first ‖ u64 count ‖ u64 bytes of the segment ‖ entries of u64 hash and u32 place ‖ u32 CRC-32C.
const (
	indexMagic  = "conclave index 2\n"
	indexHeader = len(indexMagic) + 24
	entrySize   = 12
	// blockBytes of a file are read and checked at once.
	blockBytes = 256 * entrySize
)

type indexEntry struct {
	hash  uint64
	place uint32
}

func compareEntries(a, b indexEntry) int {
	return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(a.place, b.place))
}

func indexPath(path string) string { return strings.TrimSuffix(path, segment.Suffix) + ".idx" }

// IndexBy tells the journal what the subject of a record is; before the first Lookup. ok is false for bytes that have none.
func (j *Journal) IndexBy(subject func(data []byte) (string, bool)) { j.subject = subject }

// Lookup returns leaves from leaf from on whose record has the subject, in ascending order, at most limit. Few of them may have
// another subject of the same hash: the caller reads them anyway. What lies in a gap or behind damage is not found; Gap tells.
// ErrDropped if from lies below the floor.
func (j *Journal) Lookup(subject string, from uint64, limit int) ([]uint64, error) {
	j.indexing.Lock()
	defer j.indexing.Unlock()
	hash := j.key.Tag(subject)
	var out []uint64
	for _, s := range j.snapshot() {
		if s.End() <= from {
			continue
		}
		places, err := j.places(s, hash)
		if err != nil {
			return nil, err
		}
		for _, p := range places {
			leaf := s.First + uint64(p)
			if leaf >= from && j.holds(leaf, s.Path) {
				out = append(out, leaf)
			}
		}
		if len(out) >= limit && !s.overlapped {
			break
		}
	}
	if f := j.floor.Load(); from < f.Leaf { // last, because segments may have left meanwhile
		return nil, f.dropped()
	}
	slices.Sort(out)
	return out[:min(limit, len(out))], nil
}

// seen is a segment as it was when a lookup began.
type seen struct {
	segment.File
	id         *segment.File // only compared: a replaced segment has another one
	grows      bool
	overlapped bool // a later segment holds leaves between this one's
}

func (j *Journal) snapshot() []seen {
	j.mu.Lock()
	defer j.mu.Unlock()
	out := make([]seen, len(j.segments))
	for i, s := range j.segments {
		out[i] = seen{File: *s, grows: j.active == nil && i == len(j.segments)-1 || j.active != nil && j.active.Name() == s.Path}
		out[i].id = s
		out[i].overlapped = i+1 < len(j.segments) && j.segments[i+1].First < s.End()
	}
	return out
}

// holds reports whether reads of leaf go to the segment at path.
func (j *Journal) holds(leaf uint64, path string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.find(leaf)
	return s != nil && s.Path == path
}

// segmentIndex is what memory holds of a segment's index.
type segmentIndex struct {
	// entries are those of the first records, by place, until there is a file. They end before a record that did not open.
	entries []indexEntry
	// blocks describe the file, which was checked when the segment had count records.
	blocks []indexBlock
	count  uint64
}

// indexBlock lets a lookup read one part of a file, and still notice damage.
type indexBlock struct {
	last uint64 // the highest hash in it
	crc  uint32
}

func (x *segmentIndex) filed(s seen) bool { return x.blocks != nil && x.count == s.Count }

// IndexAhead does the work that the next Lookup would begin with, for at most about one segment. Call it regularly.
func (j *Journal) IndexAhead() error {
	j.indexing.Lock()
	defer j.indexing.Unlock()
	all, present := j.snapshot(), map[*segment.File]bool{}
	for _, s := range all {
		present[s.id] = true
	}
	maps.DeleteFunc(j.indexes, func(id *segment.File, _ *segmentIndex) bool { return !present[id] })
	if j.disk.Report().Low {
		return nil
	}
	for _, s := range all {
		if _, wrote, err := j.index(s); wrote || err != nil {
			return err
		}
	}
	return nil
}

// index brings a segment's index up to date, as far as its records open, and reports whether it wrote the file.
func (j *Journal) index(s seen) (x *segmentIndex, wrote bool, err error) {
	if x = j.indexes[s.id]; x == nil {
		x = new(segmentIndex)
		j.indexes[s.id] = x
	}
	if x.filed(s) || (x.entries == nil && x.load(s)) {
		return x, false, nil
	}
	for e, opened := range j.entries(s, len(x.entries)) {
		if !opened {
			break
		}
		x.entries = append(x.entries, e)
	}
	if s.grows || s.Damage != nil || s.Count == 0 || uint64(len(x.entries)) != s.Count {
		return x, false, nil
	}
	if err := writeIndex(&s.File, slices.SortedFunc(slices.Values(x.entries), compareEntries)); err != nil {
		return nil, false, err
	}
	return x, x.load(s), nil
}

// places finds the records of a hash in one segment.
func (j *Journal) places(s seen, hash uint64) (found []uint32, _ error) {
	x, _, err := j.index(s)
	if err != nil {
		return nil, err
	}
	if x.filed(s) {
		if found, err := x.search(s, hash); err == nil {
			return found, nil
		}
		*x = segmentIndex{} // the file has changed, so the records answer, and the next call writes it again
	}
	for _, e := range x.entries {
		if e.hash == hash {
			found = append(found, e.place)
		}
	}
	for e, opened := range j.entries(s, len(x.entries)) {
		if opened && e.hash == hash {
			found = append(found, e.place)
		}
	}
	return found, nil
}

// entries yields those of a segment from a place on, and whether each record opened. It ends where the file cannot be read.
func (j *Journal) entries(s seen, from int) iter.Seq2[indexEntry, bool] {
	return func(yield func(indexEntry, bool) bool) {
		at := s.First + uint64(from)
		for floor := min(j.Floor().Leaf, s.End()); at < floor; at++ { // nobody heals these, so their damage must hide no later record
			if !yield(indexEntry{place: uint32(at - s.First)}, true) {
				return
			}
		}
		for at < s.End() {
			recs, err := j.readRecords(&s.File, at, segment.MarkEvery, segmentBytes)
			if err != nil {
				return
			}
			for _, r := range recs {
				e := indexEntry{place: uint32(r.Leaf - s.First)}
				subject, opened := j.subject(r.Data)
				if opened = opened && r.Verifies(); opened {
					e.hash = j.key.Tag(subject)
				}
				if !yield(e, opened) {
					return
				}
			}
			at += uint64(len(recs))
		}
	}
}

func writeIndex(s *segment.File, entries []indexEntry) error {
	b := binary.BigEndian.AppendUint64([]byte(indexMagic), s.First)
	b = binary.BigEndian.AppendUint64(b, s.Count)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Size))
	for _, e := range entries {
		b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, e.hash), e.place)
	}
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	part := indexPath(s.Path) + ".new"
	if err := os.WriteFile(part, b, 0o600); err != nil {
		return err
	}
	return os.Rename(part, indexPath(s.Path)) // not fsynced: one that a crash spoils fails its CRC and is made anew
}

var errIndex = errors.New("journal: the index does not fit its segment")

// readIndex returns at most n bytes of a segment's index file.
func readIndex(s seen, offset, n int) ([]byte, error) {
	f, err := wholefile.OpenStored(indexPath(s.Path))
	if err != nil {
		return nil, err
	}
	b := make([]byte, n)
	if n, err = f.ReadAt(b, int64(offset)); errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], errors.Join(err, f.Close())
}

// load checks the whole file, and reports whether it is the index of the segment.
func (x *segmentIndex) load(s seen) bool {
	end := indexHeader + int(s.Count)*entrySize
	b, err := readIndex(s, 0, end+crc32.Size+1)
	if err != nil || len(b) != end+crc32.Size || !fits(&s.File, b) ||
		crc32.Checksum(b[:end], castagnoli) != binary.BigEndian.Uint32(b[end:]) {
		return false
	}
	*x = segmentIndex{count: s.Count}
	for block := range slices.Chunk(b[indexHeader:end], blockBytes) {
		x.blocks = append(x.blocks, indexBlock{binary.BigEndian.Uint64(block[len(block)-entrySize:]), crc32.Checksum(block, castagnoli)})
	}
	return true
}

// search reads the blocks of the file that can have a hash.
func (x *segmentIndex) search(s seen, hash uint64) (found []uint32, _ error) {
	for i := sort.Search(len(x.blocks), func(i int) bool { return x.blocks[i].last >= hash }); i < len(x.blocks); i++ {
		b, err := readIndex(s, indexHeader+i*blockBytes, min(blockBytes, int(s.Count)*entrySize-i*blockBytes))
		if err != nil || len(b)%entrySize != 0 || crc32.Checksum(b, castagnoli) != x.blocks[i].crc {
			return nil, errors.Join(errIndex, err)
		}
		for e := range slices.Chunk(b, entrySize) {
			if binary.BigEndian.Uint64(e) == hash {
				found = append(found, binary.BigEndian.Uint32(e[8:]))
			}
		}
		if x.blocks[i].last > hash {
			break
		}
	}
	return found, nil
}

func fits(s *segment.File, b []byte) bool {
	n := len(indexMagic)
	return string(b[:n]) == indexMagic && binary.BigEndian.Uint64(b[n:]) == s.First &&
		binary.BigEndian.Uint64(b[n+8:]) == s.Count && binary.BigEndian.Uint64(b[n+16:]) == uint64(s.Size)
}
