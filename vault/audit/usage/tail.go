package usage

import (
	"errors"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

// Tail follows the durable records of a log, of all kinds. It holds no file open, and is for one goroutine.
type Tail struct {
	log  *Log
	next uint64 // number of the next record to return
	file *segment.File
	at   uint64 // number of the next record to check: a file is checked from its beginning
	w    walker
	out  []Entry
}

// Tail begins at the record with the number from.
func (l *Log) Tail(from uint64) *Tail { return &Tail{log: l, next: from} }

// Skip passes over the records below a number.
func (t *Tail) Skip(to uint64) { t.next = max(t.next, to) }

// Durable is the number behind the last record that is on the disk.
func (l *Log) Durable() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.durable
}

// Read returns the next records: limit of them, or fewer at the end. A KindHole stands for those that were moved away or are damaged, so every number is
// accounted for. They are good until the next call. After an error the Tail is of no more use.
func (t *Tail) Read(limit int) ([]Entry, error) {
	var active segment.File
	t.log.mu.Lock()
	durable := t.log.durable
	if t.log.file != nil {
		active = *t.log.file
	}
	t.log.mu.Unlock()
	if t.file != nil && t.file.Path == active.Path {
		t.file = &active
	}
	for t.out = t.out[:0]; t.next < durable && len(t.out) < limit; {
		var err error
		if t.file == nil || t.next >= t.file.End() {
			err = t.open(&active, durable)
		} else {
			err = t.step(min(readStep, int(t.next-t.at)+limit-len(t.out)))
		}
		if err != nil {
			return nil, err
		}
	}
	return t.out, nil
}

// open finds the file with the next record, or passes over what no file has.
func (t *Tail) open(active *segment.File, durable uint64) error {
	paths, err := segment.List(t.log.cfg.Dir)
	if err != nil {
		return err
	}
	path, following := segmentOf(paths, t.next)
	f := active
	if path != "" && path < active.Path && t.next < active.First {
		if f, err = openSegment(path); err != nil {
			return err
		}
	}
	switch {
	case t.next < f.First:
		t.hole(f.First, "their files were moved away; see your archive")
	case t.next >= f.End():
		end, err := segment.FirstOf(following)
		if err != nil || end > durable {
			end = durable
		}
		t.hole(end, "their file is missing or damaged; run: conclave usage verify")
	case t.file != nil && t.file.Path == f.Path: // it grew before the log went on in another
		t.file = f
	default:
		t.file, t.at, t.w = f, f.First, walker{path: f.Path, key: t.log.cfg.Key, visit: t.take}
	}
	return nil
}

// step checks up to n records of the file.
func (t *Tail) step(n int) error {
	recs, err := t.file.Read(t.at, n, readStepBytes)
	if d := (*segment.Damage)(nil); errors.As(err, &d) { // records can be found again from the next mark on
		t.at = min(t.file.End(), t.at+segment.MarkEvery-(t.at-t.file.First)%segment.MarkEvery)
		t.hole(t.at, d.Reason)
		return nil
	}
	for _, r := range recs {
		t.at++
		if t.w.record(r, r.Number == t.file.First) != nil {
			t.w.head = r.Hash
			t.hole(t.at, "they are damaged; run: conclave usage verify")
		}
	}
	return err
}

func (t *Tail) take(e Entry) error {
	if e.Sequence == t.next {
		t.out = append(t.out, e)
		t.next++
	}
	return nil
}

// hole passes over the records below end.
func (t *Tail) hole(end uint64, why string) {
	if end <= t.next {
		return
	}
	if n := len(t.out); n == 0 || t.out[n-1].Kind != KindHole || t.out[n-1].Reason != why {
		t.out = append(t.out, Entry{Kind: KindHole, Time: t.log.Now(), Reason: why})
	}
	h := &t.out[len(t.out)-1]
	h.Sequence, h.Missing = end-1, h.Missing+end-t.next
	t.next = end
}
