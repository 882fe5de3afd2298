package usage

import "github.com/conclave-vault/conclave/vault/audit/segment"

// Layout describes the usage log of an earlier release, whose segments and chain are today's and whose entries are not. It lets a
// tool read such a log; a node never has one.
type Layout struct {
	// Magic is how its segments begin.
	Magic string
	// Decode reads a record's data. For KindSegment it also returns the hash of the record before.
	Decode func(data []byte) (e Entry, previous segment.Hash, err error)
}

// Walk is the package's Walk for a log in this layout.
func (l *Layout) Walk(dir string, visit func(Entry) error) (Summary, error) {
	return walk(dir, l, nil, visit)
}

// ReadDir is the package's ReadDir for a log in this layout.
func (l *Layout) ReadDir(dir string, q Query, durable uint64) (Page, error) {
	return readDir(dir, l, nil, nil, q, durable)
}

func (w *walker) magic() string {
	if w.former != nil {
		return w.former.Magic
	}
	return magic
}

// inClear returns the part of a record's entry that needs no key.
func (w *walker) inClear(r segment.Record) (Entry, error) {
	if w.former == nil {
		return openEntry(nil, r.Number, r.Data)
	}
	e, previous, err := w.former.Decode(r.Data)
	e.previous = previous
	return e, err
}
