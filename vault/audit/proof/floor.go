package proof

import (
	"errors"
	"fmt"

	"golang.org/x/mod/sumdb/tlog"
)

// Floor is where an export begins that lacks the oldest events. The zero value is leaf 0.
type Floor struct {
	Leaf     uint64
	Frontier []tlog.Hash // roots of the complete subtrees before Leaf, largest first
}

// FloorOf takes a frontier as the state and the journal have it.
func FloorOf(leaf uint64, frontier [][32]byte) Floor {
	f := Floor{Leaf: leaf}
	for _, h := range frontier {
		f.Frontier = append(f.Frontier, h)
	}
	return f
}

// ErrArchived: an earlier checkpoint ends before the file begins. That says nothing against either.
var ErrArchived = errors.New("the events in between are in the archives")

// InArchive is the command that holds an archive against an earlier checkpoint.
const InArchive = "conclave log verify --data-dir ARCHIVE/NODE --log-key FILE --from CHECKPOINT"

// tree is that of the leaves before the floor, in a log of so many leaves.
func (f Floor) tree(size uint64) (e edge, err error) {
	if f.Leaf > size || len(f.Frontier) != len(cover(0, f.Leaf)) {
		return e, finding("the file's first line does not say how the log of %d events begins at leaf %d", size, f.Leaf)
	}
	e.addCover(0, f.Leaf, f.Frontier)
	return e, nil
}

// Paths makes the paths of some leaves in the tree of size leaves. each gives the hashes of all leaves from the floor on; only those on a path are kept.
func Paths(leaves []uint64, size uint64, floor Floor, each func(add func(tlog.Hash)) error) ([][]tlog.Hash, error) {
	tree, err := floor.tree(size)
	if err != nil {
		return nil, err
	}
	wanted := map[int64]tlog.Hash{}
	read := tlog.HashReaderFunc(func(indexes []int64) ([]tlog.Hash, error) {
		out := make([]tlog.Hash, len(indexes))
		for i, x := range indexes {
			out[i] = wanted[x]
			wanted[x] = out[i]
		}
		return out, nil
	})
	paths := make([][]tlog.Hash, len(leaves))
	prove := func() (err error) {
		for i, leaf := range leaves {
			if paths[i], err = tlog.ProveRecord(int64(size), int64(leaf), read); err != nil {
				return fmt.Errorf("%w: %w", ErrProof, err)
			}
		}
		return nil
	}
	if err := prove(); err != nil { // to learn which hashes it reads
		return nil, err
	}
	for i, x := range cover(0, floor.Leaf) {
		wanted[x] = floor.Frontier[i]
	}
	next := tlog.StoredHashCount(int64(floor.Leaf))
	keep := func(h tlog.Hash) { // hashes are complete in the order of their indexes
		if _, ok := wanted[next]; ok {
			wanted[next] = h
		}
		next++
	}
	if err := each(func(h tlog.Hash) { tree.addSeen(0, h, keep) }); err != nil {
		return nil, err
	}
	return paths, prove()
}
