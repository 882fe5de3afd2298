package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/internal/system"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// FloorSuffix ends the name of the file that says where a journal begins. The name begins with the leaf, as a segment's does. The content is the frontier, sealed.
const FloorSuffix = ".floor"

// ErrDropped: what was asked for lies below the floor.
var ErrDropped = errors.New("the events are no longer stored on this node")

// Floor is where a journal begins. The zero value is leaf 0.
type Floor struct {
	Leaf uint64
	// Frontier has the roots of the perfect subtrees before Leaf, largest first. With them every later leaf can be proven.
	Frontier [][32]byte
	// File is the content of its file. It is set by the journal.
	File []byte
}

func floorPlace(leaf uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte("conclave journal floor 1\n"), leaf)
}

func (f *Floor) dropped() error {
	return fmt.Errorf("%w: its log begins at leaf %d", ErrDropped, f.Leaf)
}

// frontierOf has the stored indexes of the frontier of a tree.
func frontierOf(size uint64) (indexes []int64) {
	for level, first := bits.Len64(size), uint64(0); level >= 0; level-- {
		if size>>level&1 == 1 {
			indexes = append(indexes, tlog.StoredHashIndex(level, int64(first>>level)))
			first += 1 << level
		}
	}
	return indexes
}

// hash returns a stored hash from below the floor, if it is one of the frontier.
func (f *Floor) hash(index int64) (tlog.Hash, error) {
	if i := slices.Index(frontierOf(f.Leaf), index); i >= 0 {
		return f.Frontier[i], nil
	}
	return tlog.Hash{}, f.dropped()
}

// FloorIn reads the highest floor in dir. Without a key it has only the leaf, for which nothing vouches then. ErrKey.
func FloorIn(dir string, key *datakey.Key) (f Floor, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*"+FloorSuffix))
	paths = slices.DeleteFunc(paths, func(p string) bool { leaf, err := segment.FirstOf(p); return err != nil || leaf > 1<<56 })
	if err != nil || len(paths) == 0 {
		return f, err
	}
	path := slices.Max(paths)
	if f.Leaf, err = segment.FirstOf(path); err != nil || key == nil {
		return f, err
	}
	file, err := wholefile.OpenStored(path)
	if err != nil {
		return Floor{}, err
	}
	defer file.Close()
	f.File = make([]byte, bits.OnesCount64(f.Leaf)*tlog.HashSize+datakey.Overhead+1)
	n, _ := file.ReadAt(f.File, 0) // a file of another length does not open
	f.File = f.File[:n]
	hashes, err := key.Open(nil, f.File, floorPlace(f.Leaf))
	if errors.Is(err, datakey.ErrIncomplete) {
		return Floor{}, fmt.Errorf("%s: %w", path, err)
	}
	if err != nil || len(hashes) != bits.OnesCount64(f.Leaf)*tlog.HashSize {
		return Floor{}, fmt.Errorf("%s: %w", path, ErrKey)
	}
	for h := range slices.Chunk(hashes, tlog.HashSize) {
		f.Frontier = append(f.Frontier, [32]byte(h))
	}
	return f, nil
}

// Floor is where the journal begins.
func (j *Journal) Floor() Floor { return *j.floor.Load() }

// Floor is where the copy begins.
func (c Copy) Floor() Floor { return c.j.Floor() }

// Raise makes the journal begin at a leaf, and frees the space of what lies before. The caller has verified the frontier. The leaf may lie beyond the journal's end. A floor
// that is not higher changes nothing.
//
// The floor's file is durable before anything goes, and Open finishes what a crash has left.
func (j *Journal) Raise(leaf uint64, frontier [][32]byte) error {
	if len(frontier) != bits.OnesCount64(leaf) {
		return fmt.Errorf("journal: %d hashes are not the frontier of %d leaves", len(frontier), leaf)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil || leaf <= j.Floor().Leaf {
		return err
	}
	j.endReplay()
	if err := errors.Join(j.trim(), j.retire()); err != nil {
		return j.fail(err)
	}
	var hashes []byte
	for _, h := range frontier {
		hashes = append(hashes, h[:]...)
	}
	f := &Floor{Leaf: leaf, Frontier: frontier, File: j.key.Seal(nil, hashes, floorPlace(leaf))}
	if err := j.disk.Write(space.Vital, func() error { return wholefile.Replace(j.floorPath(leaf), f.File) }); err != nil {
		return fmt.Errorf("journal: %w", err)
	}
	j.floor.Store(f)
	err := j.tree.cut(max(j.tree.size, leaf))
	if err == nil {
		err = j.extend()
	}
	if err != nil {
		return j.fail(err)
	}
	return j.sweep()
}

// Skip is Raise on the word of others. The segments that go are kept in the folder evidence, because this node has not seen them in any archive.
func (j *Journal) Skip(leaf uint64, frontier [][32]byte) error {
	if err := j.keepBefore(leaf); err != nil {
		return fmt.Errorf("journal: keeping the events before leaf %d: %w", leaf, err)
	}
	return j.Raise(leaf, frontier)
}

// keepBefore gives segments a second name, so that a crash or a failure leaves the journal as it was.
func (j *Journal) keepBefore(leaf uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	dir := filepath.Join(j.dir, evidenceDir)
	for _, s := range j.segments {
		if s.First >= leaf || s.Damage != nil { // sweep sets those aside
			continue
		}
		err := os.MkdirAll(dir, 0o700)
		if err == nil {
			err = os.Link(s.Path, filepath.Join(dir, filepath.Base(s.Path)+".before-"+strconv.FormatUint(leaf, 10)))
		}
		if err == nil {
			err = segment.SyncDir(dir)
		}
		if err != nil && !errors.Is(err, os.ErrExist) && !errors.Is(err, os.ErrNotExist) { // it is there from an earlier try, or somebody has deleted the segment
			return err
		}
	}
	return nil
}

func (j *Journal) floorPath(leaf uint64) string {
	return filepath.Join(j.dir, strings.TrimSuffix(segment.Name(leaf, 0), segment.Suffix)+FloorSuffix)
}

// sweep removes what lies wholly below the floor. Nothing reads that any more, so the order does not matter and no step needs to be durable.
func (j *Journal) sweep() (err error) {
	floor := j.Floor().Leaf
	if floor == 0 {
		return nil
	}
	gone, _ := filepath.Glob(filepath.Join(j.dir, "*"+FloorSuffix)) // the segments were found by the same pattern
	gone = slices.DeleteFunc(gone, func(path string) bool { return path == j.floorPath(floor) })
	j.segments = slices.DeleteFunc(j.segments, func(s *segment.File) bool {
		switch {
		case s.End() > floor || s.First >= floor:
			return false
		case s.Damage != nil: // it may have later records behind the damage
			_, aside := j.setAside(s)
			err = errors.Join(err, aside)
		default:
			gone = append(gone, s.Path)
		}
		return true
	})
	indexes, _ := filepath.Glob(filepath.Join(j.dir, "*.idx"))
	kept := map[string]bool{}
	for _, s := range j.segments {
		kept[indexPath(s.Path)] = true
	}
	for _, path := range slices.Concat(gone, slices.DeleteFunc(indexes, func(path string) bool { return kept[path] })) {
		if failed := os.Remove(path); !errors.Is(failed, os.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	// The tree's file keeps its length, so that no hash moves. A file system without holes keeps the blocks too, and works as before.
	_ = system.PunchHole(j.tree.f, treeHeaderSize, tlog.StoredHashCount(int64(floor))*tlog.HashSize)
	return err
}
