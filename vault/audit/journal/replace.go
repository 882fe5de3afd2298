package journal

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// evidenceDir is where a segment goes that was replaced because it was damaged, or was skipped. Nothing reads it but people.
const evidenceDir = "evidence"

// Extent is the range [first, end) of leaves in the segment that holds leaf, or that cannot be read from leaf on. None is below the floor. It is what
// Replace takes in one piece; first == end if none of its records can be found. false: no segment is there, leaf is in a gap.
func (j *Journal) Extent(leaf uint64) (first, end uint64, there bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	s := j.broken(leaf)
	if s == nil {
		return leaf, leaf, false
	}
	return max(s.First, j.Floor().Leaf), s.End(), true
}

// broken is the segment that Damage at leaf is about.
func (j *Journal) broken(leaf uint64) *segment.File {
	for _, s := range j.segments {
		if s.Damage != nil && s.Damage.Number == leaf {
			return s
		}
	}
	return j.find(leaf)
}

// Replace puts a new segment with the records from first on in the place of the one that Extent found for the damaged leaf, whose
// file moves, as it is, to the folder evidence; where it went is returned. The caller has verified the records. Records that
// were appended meanwhile are taken over. The new file is durable and complete before the old one moves; a crash between the
// two leaves a gap, which Fill closes.
func (j *Journal) Replace(leaf, first uint64, data [][]byte) (evidence string, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.usable(); err != nil {
		return "", err
	}
	old := j.broken(leaf)
	if old == nil || max(old.First, j.Floor().Leaf) != first {
		return "", fmt.Errorf("journal: no damaged segment begins at leaf %d and has leaf %d", first, leaf)
	}
	if err := j.retire(); err != nil {
		return "", j.fail(err)
	}
	data = append(slices.Clip(data), j.rest(old, first+uint64(len(data)))...)
	fresh, err := j.writeSegment(first, data)
	if space.Full(err) { // nothing has changed, and it is tried again
		return "", fmt.Errorf("journal: %w", err)
	}
	if err != nil {
		return "", j.fail(err)
	}
	if evidence, err = j.exchange(old, fresh); err != nil {
		return "", j.fail(err)
	}
	if err := j.extend(); err != nil {
		return "", j.fail(err)
	}
	return evidence, nil
}

// rest are the records from leaf on that are good.
func (j *Journal) rest(s *segment.File, leaf uint64) [][]byte {
	var out [][]byte
	for leaf < s.End() {
		recs, err := j.readRecords(s, leaf, segment.MarkEvery, segmentBytes)
		if err != nil {
			return out
		}
		for _, r := range recs {
			if !r.Verifies() {
				return out
			}
			out = append(out, r.Data)
		}
		leaf += uint64(len(recs))
	}
	return out
}

// writeSegment makes a whole segment under a name that Open does not look at.
func (j *Journal) writeSegment(first uint64, data [][]byte) (*segment.File, error) {
	s := segment.New(filepath.Join(j.dir, strings.TrimSuffix(segment.Name(first, 0), segment.Suffix)+".new"), magic, first)
	b := segment.Header(magic, first)
	for i, d := range data {
		before := len(b)
		b = j.appendRecord(b, s.End(), d, i == len(data)-1)
		s.Add(int64(len(b) - before))
	}
	f, err := os.OpenFile(s.Path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err = f.Write(b); err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(s.Path))
	}
	return s, errors.Join(f.Sync(), f.Close())
}

func (j *Journal) exchange(old, fresh *segment.File) (string, error) {
	evidence, err := j.setAside(old)
	if err != nil {
		return "", err
	}
	if fresh.Count == 0 { // nothing of it could be read: what it held is a gap now
		j.segments = slices.DeleteFunc(j.segments, func(s *segment.File) bool { return s == old })
		return evidence, os.Remove(fresh.Path)
	}
	path := old.Path
	for attempt := 0; fresh.First != old.First; attempt++ { // it begins at the floor, and is called so
		if path = filepath.Join(j.dir, segment.Name(fresh.First, attempt)); !slices.ContainsFunc(j.segments, func(s *segment.File) bool { return s.Path == path }) {
			break
		}
	}
	if err := os.Rename(fresh.Path, path); err != nil {
		return "", err
	}
	fresh.Path = path
	j.segments[slices.Index(j.segments, old)] = fresh
	slices.SortFunc(j.segments, func(a, b *segment.File) int { return segment.InOrder(a.Path, b.Path) })
	return evidence, segment.SyncDir(j.dir)
}

// setAside moves the segment's file and drops its index. A file that is gone leaves no evidence.
func (j *Journal) setAside(s *segment.File) (string, error) {
	dir := filepath.Join(j.dir, evidenceDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	if err := os.Remove(indexPath(s.Path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	for n := 1; ; n++ {
		to := filepath.Join(dir, filepath.Base(s.Path)+"."+strconv.Itoa(n))
		if _, err := os.Lstat(to); err == nil {
			continue
		}
		err := os.Rename(s.Path, to)
		if errors.Is(err, os.ErrNotExist) {
			return "", nil
		}
		return to, errors.Join(err, segment.SyncDir(dir))
	}
}
