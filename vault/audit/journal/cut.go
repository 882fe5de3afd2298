package journal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Cut removes the leaves from size on, and keeps the files that had them as evidence. It is for the journal of a stopped node, before any
// lookup. If a crash interrupts it, or the appends that follow it, the caller must repeat it.
func (j *Journal) Cut(size uint64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return err
	}
	if floor := j.floor.Load(); size < floor.Leaf {
		return floor.dropped()
	}
	j.endReplay()
	if err := errors.Join(j.retire(), j.tree.cut(min(size, j.tree.size))); err != nil {
		return j.fail(err)
	}
	for i, s := range slices.Backward(j.segments) {
		var err error
		switch {
		case max(s.First, j.Floor().Leaf) >= size:
			_, err = j.setAside(s)
			j.segments = slices.Delete(j.segments, i, i+1)
		case s.End() > size:
			err = j.shorten(s, size)
		}
		if err != nil {
			return j.fail(err)
		}
	}
	return segment.SyncDir(j.dir)
}

// shorten replaces a segment by its records before size. Unlike exchange, it never leaves a gap, because no peer is left to fill one.
func (j *Journal) shorten(s *segment.File, size uint64) error {
	data := j.rest(s, s.First)
	fresh, err := j.writeSegment(s.First, data[:min(uint64(len(data)), size-s.First)])
	if err != nil {
		return err
	}
	dir := filepath.Join(j.dir, evidenceDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	evidence := filepath.Join(dir, fmt.Sprintf("%s.cut-%d", filepath.Base(s.Path), size))
	if err := os.Link(s.Path, evidence); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	if err := errors.Join(segment.SyncDir(dir), os.RemoveAll(indexPath(s.Path))); err != nil {
		return err
	}
	if err := os.Rename(fresh.Path, s.Path); err != nil {
		return err
	}
	fresh.Path = s.Path
	*s = *fresh
	return nil
}
