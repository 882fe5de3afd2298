package usage

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Head is a place in a log. Its hash covers all records before it.
type Head struct {
	Next uint64       // number behind the last record
	Hash segment.Hash // beside that record
}

// Head is the end of what is on the disk. Records from the number quiet on need no anchor of their own: strangers made them, or they count repeated reads.
func (l *Log) Head() (h Head, quiet uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return Head{l.durable, l.durableHash}, l.quiet
}

// Lacks reports whether the log once had a head that it has no more: it is shorter, or has another record there. Of files that were moved away it knows nothing.
func (l *Log) Lacks(h Head) (bool, error) {
	if now, _ := l.Head(); h.Next >= now.Next {
		return h != now, nil
	}
	l.room.reading.RLock() // a file that the archive takes meanwhile would look like a broken anchor
	defer l.room.reading.RUnlock()
	f, err := openFolder(l.cfg.Dir)
	if err != nil {
		return false, err
	}
	hash, there, err := f.hashAt(h.Next)
	if _, damaged := errors.AsType[*Damage](err); damaged {
		return true, nil
	}
	if errors.Is(err, os.ErrNotExist) { // moved away meanwhile
		return false, nil
	}
	return there && hash != h.Hash, err
}

// folder finds hashes in the files of a log. It does not check the chain.
type folder struct {
	paths []string
	file  *segment.File // that was read last
}

func openFolder(dir string) (*folder, error) {
	paths, err := segment.List(dir)
	if err != nil {
		return nil, fmt.Errorf("usage log: %w", err)
	}
	return &folder{paths: paths}, nil
}

// hashAt is the hash of the head with the number next, which is not behind the end. It is not there if the files begin later.
func (f *folder) hashAt(next uint64) (hash segment.Hash, there bool, err error) {
	path, _ := segmentOf(f.paths, max(next, 1)-1)
	if path == "" {
		return hash, false, nil
	}
	if f.file == nil || f.file.Path != path {
		if f.file, err = openSegment(path); err != nil {
			return hash, false, fmt.Errorf("usage log: %w", err)
		}
	}
	if next < f.file.First {
		return hash, false, nil
	}
	w, number := walker{path: path}, max(next, f.file.First+1)-1
	if number >= f.file.End() {
		return hash, false, w.damage(number, "it is missing")
	}
	records, err := f.file.Read(number, 1, readStepBytes)
	if err != nil {
		return hash, false, w.readError(err)
	}
	if next > number {
		return records[0].Hash, true, nil
	}
	link, err := openEntry(nil, number, records[0].Data) // the record itself was moved away, but the link has its hash
	if err != nil {
		return hash, false, w.damage(number, err.Error())
	}
	return link.previous, true, nil
}

// Part is a folder with files of a log, and what Walk found in it.
type Part struct {
	Dir string
	Summary
}

// Comparison is what anchors say of a log. The log is whole up to Proven if Cut and Rewritten are empty.
type Comparison struct {
	Matched int    // anchors that the files have
	Earlier int    // anchors that cover only records from before the first file
	Proven  uint64 // number behind the last record that a matched anchor covers
	// Cut are the anchors behind the end of the files, Rewritten those where the files have another hash. Both are places in the list that was given.
	Cut, Rewritten []int
}

// Compare holds the anchors of one node against its log. The log may lie in several parts, the oldest first, such as an archive and the node's own folder.
// They may overlap; if one does not continue the one before, the error is *Damage.
func Compare(anchors []Head, parts ...Part) (c Comparison, err error) {
	parts = slices.DeleteFunc(slices.Clone(parts), func(p Part) bool { return p.Segments == 0 })
	folders := make([]*folder, len(parts))
	for i, p := range parts {
		if folders[i], err = openFolder(p.Dir); err != nil {
			return c, err
		}
		if i == 0 {
			continue
		}
		before := parts[i-1]
		if p.First > before.Next || p.Next < before.Next {
			gap := fmt.Sprintf("the files in %s end before it, and these have records %d to %d", before.Dir, p.First, p.Next-1)
			return c, &Damage{Path: p.Dir, Number: before.Next, Reason: gap}
		}
		hash, _, err := folders[i].hashAt(before.Next)
		if err != nil {
			return c, err
		}
		if hash != before.Head {
			return c, &Damage{Path: p.Dir, Number: before.Next, Reason: "these files do not continue those in " + before.Dir}
		}
	}
	for i, a := range anchors {
		in := slices.IndexFunc(parts, func(p Part) bool { return a.Next <= p.Next })
		if in < 0 {
			c.Cut = append(c.Cut, i)
			continue
		}
		switch hash, there, err := folders[in].hashAt(a.Next); {
		case err != nil:
			return c, err
		case there && hash != a.Hash:
			c.Rewritten = append(c.Rewritten, i)
		case !there || a.Next <= parts[0].First: // a link proves nothing: a forger can write any hash into one
			c.Earlier++
		default:
			c.Matched, c.Proven = c.Matched+1, max(c.Proven, a.Next)
		}
	}
	return c, nil
}
