package usage

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Query says which records are wanted.
type Query struct {
	From  uint64 // number of the first to look at
	Limit int    // of records returned
	KeyID string // empty: of every key
	// KeyName is that key's name: refusals at the door and reads have no other.
	KeyName string
	Since   time.Time
	Filter
	// End is the number behind the last record to look at; 0: all. With the End of its first page a list ends, however fast the log grows.
	End uint64
	// Lookup asks another node for Page.Found in place of records. Read ignores it.
	Lookup *Lookup `cbor:",omitempty"`
	// View, if set, hides or redacts each record before the filter sees it.
	View func(Entry) (shown Entry, visible bool) `cbor:"-"`
}

// Page is an answer. Next is the number to go on with; it is behind everything when Done. Where uses stayed out of a full log, a record of KindGap stands between the others,
// whatever keys they were of; where a crash may have taken some, one of KindCrash or KindLost.
type Page struct {
	Entries []Entry
	Next    uint64
	Done    bool
	End     uint64 // see Query.End
	Missing uint64 // uses behind the last record that stayed out; not known unless Done
	// Begins is when the first file that is here was begun, if earlier ones were moved away; else zero.
	Begins time.Time
	// First is when the first file that is here was begun. A log whose files were all taken while the node was off cannot tell that by itself.
	First time.Time
	// Found answers Query.Lookup.
	Found *Found `cbor:",omitempty"`
}

// pageSegments bounds how many segments one query reads through: some tens of milliseconds.
const pageSegments = 4

// Read returns durable records as the disk holds them now, the oldest first, each checked against the one before. It looks at a bounded
// stretch: a page may be short, and even empty, before the end.
func (l *Log) Read(q Query) (p Page, err error) {
	l.room.reading.RLock()
	defer l.room.reading.RUnlock()
	l.mu.Lock()
	durable, missing := l.durable, l.missing
	l.mu.Unlock()
	if p, err = readDir(l.cfg.Dir, nil, l.cfg.Key, l.index, q, durable); p.Done {
		p.Missing = missing
	}
	return p, err
}

// ReadDir is Read for the records below a number, such as the Next that Walk found. It needs no Log.
func ReadDir(dir string, key *datakey.Key, q Query, durable uint64) (Page, error) {
	return readDir(dir, nil, key, nil, q, durable)
}

func readDir(dir string, former *Layout, key *datakey.Key, x *index, q Query, durable uint64) (p Page, err error) {
	paths, err := segment.List(dir)
	if err != nil {
		return Page{}, err
	}
	if q.End != 0 {
		durable = min(durable, q.End)
	}
	p = Page{Next: q.From, End: durable}
	if err := p.begin(paths, former); err != nil {
		return Page{}, err
	}
	for range pageSegments {
		p.skip(x, &q)
		path, next := segmentOf(paths, p.Next)
		if path == "" || p.Next >= durable {
			p.Done = true
			return p, nil
		}
		if err := p.collect(path, former, key, x, q, durable); err != nil || len(p.Entries) == q.Limit {
			return p, err
		}
		if next == "" || p.Next >= durable {
			p.Done = p.Next >= durable
			return p, nil
		}
		first, err := segment.FirstOf(next)
		if err != nil {
			return p, err
		}
		if first > p.Next {
			return p, &Damage{Path: next, Number: p.Next, Reason: fmt.Sprintf("it is missing, and all up to %d: only the oldest files may be moved away", first-1)}
		}
	}
	return p, nil
}

// skip passes over the records that the index rules out. See index.seek for boot.
func (p *Page) skip(x *index, q *Query) (boot string) {
	to, boot := x.seek(q, p.Next)
	p.Next = max(p.Next, min(to, p.End))
	return boot
}

// begin notes when the first record was written.
func (p *Page) begin(paths []string, former *Layout) error {
	if len(paths) == 0 {
		return nil
	}
	w := walker{path: paths[0], former: former, visit: func(e Entry) error {
		if p.First = e.Time; e.Sequence != 0 {
			p.Begins = e.Time
		}
		return errStop
	}}
	if _, err := w.file(); !errors.Is(err, errStop) {
		return err
	}
	return nil
}

// segmentOf finds the file that a number is in, or the first one behind it if it was moved away, and the file after that.
func segmentOf(paths []string, number uint64) (path, next string) {
	for i, p := range slices.Backward(paths) {
		first, err := segment.FirstOf(p)
		if err == nil && (first <= number || i == 0) {
			if i+1 < len(paths) {
				next = paths[i+1]
			}
			return p, next
		}
	}
	return "", ""
}

// collect takes what is wanted of one file.
func (p *Page) collect(path string, former *Layout, key *datakey.Key, x *index, q Query, durable uint64) error {
	w := walker{path: path, former: former, key: key, visit: func(e Entry) error {
		switch {
		case e.Sequence >= durable || len(p.Entries) == q.Limit:
			return errStop
		case e.Sequence < p.Next:
			return nil
		}
		p.Next = e.Sequence + 1
		visible := true
		if q.View != nil {
			e, visible = q.View(e)
		}
		if visible && q.wants(e) {
			p.Entries = append(p.Entries, e.asText())
		}
		if p.Next == durable { // the key may not open the next record
			return errStop
		}
		return nil
	}}
	w.skip = func(at uint64) (uint64, string) {
		p.Next = max(p.Next, at)
		boot := p.skip(x, &q)
		return p.Next, boot
	}
	_, err := w.file()
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}
