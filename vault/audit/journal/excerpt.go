package journal

import (
	"cmp"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Excerpt returns a segment's file with the leaves from from on, and their hashes: up to the leaf to, or to about the size of a segment. The records are copied sealed, as they
// are. So the same range gives the same bytes, and a folder of excerpts reads as a journal.
func (j *Journal) Excerpt(from, to uint64) (file []byte, hashes []tlog.Hash, err error) {
	file = segment.Header(magic, from)
	for leaf := from; leaf < to && len(file) < segmentBytes; {
		s, err := j.locate(leaf)
		if s == nil {
			return nil, nil, cmp.Or[error](err, &Damage{Number: leaf, Reason: "no record is stored here yet"})
		}
		page, err := s.Read(leaf, int(min(to-leaf, 4096)), segmentBytes/8)
		if err != nil {
			return nil, nil, err
		}
		for _, r := range page {
			opened := j.open(r)
			if opened.Data == nil {
				return nil, nil, changed(leaf)
			}
			file, hashes, leaf = segment.Append(file, r), append(hashes, opened.Hash), leaf+1
		}
	}
	return file, hashes, nil
}

// Copy reads the segments in a folder, such as an archive's. It writes nothing and holds no file open.
type Copy struct{ j *Journal }

// OpenCopy finds the segments in dir.
func OpenCopy(dir string, key *datakey.Key) (Copy, error) {
	floor, err := FloorIn(dir, key)
	if err != nil {
		return Copy{}, err
	}
	j, err := scan(dir, key, floor)
	return Copy{j}, err
}

// Next is the leaf behind the last record.
func (c Copy) Next() uint64 { return c.j.Next() }

// Read is Journal.Read.
func (c Copy) Read(from uint64, limit, maxBytes int) ([]Record, error) {
	return c.j.Read(from, limit, maxBytes)
}
