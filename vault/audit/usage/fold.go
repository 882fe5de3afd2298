package usage

import (
	"encoding/binary"
	"net"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/vault/audit/segment"
)

const (
	// saveCells is how many cells gather in memory before they are saved early. At maxCells, some 10 MB, counting waits for the disk.
	saveCells, maxCells = 20_000, 40_000
	// recentRecords is how far back a record can withhold a use. An earlier use stays counted, which errs on the safe side.
	recentRecords = 1 << 16
)

// cell is what uses have in common that are counted together until they are saved.
type cell struct {
	of     Version
	source Source
	hour   int64
}

// progress is how far the summary has read the log, and what it found missing.
type progress struct {
	Head  Head      // its hash is zero behind a hole
	Began time.Time // of record 0
	Last  time.Time // of the latest record, other than one that begins a process or a file
	Hole  bool      // records are missing since Last, and the next one tells until when
	Gaps  []Gap
	// PublicSince is when the summary last read the records of a process whose counts it does not have. See Found.
	PublicSince time.Time
}

// folded is the part of the summary that is in memory. The index's mu guards it.
type folded struct {
	progress
	cells map[cell]*period
	spans []span
	// unlogged counts what stayed out of a full log, was seen by the summary, and is not in a KindGap yet. It accounts for the
	// records of that kind from the number witnessed on.
	unlogged, witnessed uint64
	outcomes            [recentRecords]Outcome // of the latest uses, by their numbers
}

func (f *folded) gap(cause Cause, from, to time.Time) { f.Gaps = withGap(f.Gaps, cause, from, to) }

// fold adds the next record of the log. It ignores one that it has had.
func (f *folded) fold(e *Entry) {
	if e.Sequence < f.Head.Next {
		return
	}
	f.Head = Head{Next: e.Sequence + 1}
	if e.Kind == KindHole {
		f.Hole = true
		clear(f.outcomes[:])
		return
	}
	if e.Sequence == 0 {
		f.Began = e.Time
	}
	if f.Hole {
		f.Hole = false
		f.gap(GapMissing, f.Last, e.Time)
	}
	f.spans, f.outcomes[e.Sequence%recentRecords] = withRecord(f.spans, e), e.Outcome
	switch {
	case e.Kind == KindStart, e.Kind == KindSegment:
		return
	case e.Kind == KindCrash:
		f.gap(GapCrash, f.Last, e.Time)
	case e.Kind == KindGap && e.Sequence >= f.witnessed && e.Missing <= f.unlogged:
		f.unlogged -= e.Missing
	case e.ofAnyKey():
		if e.Kind == KindGap && e.Sequence >= f.witnessed {
			f.unlogged = 0
		}
		f.gap(GapFull, e.from(), e.Time)
	default:
		f.count(e)
	}
	f.Last = e.Time
}

// count adds a use or a refusal. A refused caller chooses names and versions freely, so refusals never get a history for each.
func (f *folded) count(e *Entry) {
	uses, refusals := int64(e.Uses()), int64(e.Uses()+e.Missing)
	host, _, _ := net.SplitHostPort(e.Address) // a node's own uses have no address
	of, source := Version{e.KeyID, e.Version}, Source{e.Principal, e.Action, host, e.Outcome}
	switch {
	case e.KeyID == "", e.Kind == KindRead:
	case e.Kind == KindDoor: // these share one history, in which the name that was asked for stands in place of a principal
		f.add(Version{}, Source{Principal: e.KeyID, Outcome: Refused}, e.Time, refusals)
	case e.Outcome == Refused, e.Outcome == Withheld:
		if e.Key != "" {
			f.add(Version{KeyID: e.KeyID}, Source{Outcome: Refused}, e.Time, refusals)
		}
		if e.Of != 0 && e.Of < f.Head.Next && f.Head.Next-e.Of <= recentRecords {
			if source.Outcome = f.outcomes[e.Of%recentRecords]; source.Outcome != 0 {
				f.add(of, source, e.Time, -uses)
			}
		}
	default:
		f.add(of, source, e.Time, uses)
	}
}

func (f *folded) add(of Version, source Source, at time.Time, count int64) {
	p := period{First: at.UnixNano(), Last: at.UnixNano(), Count: count}
	c := cell{of, source, p.Last / int64(time.Hour)}
	if had := f.cells[c]; had != nil {
		had.add(p)
		return
	}
	// The texts are parts of a whole record, which they would keep in memory.
	c.of.KeyID = strings.Clone(of.KeyID)
	c.source = Source{strings.Clone(source.Principal), strings.Clone(source.Action), strings.Clone(source.Host), source.Outcome}
	f.cells[c] = new(p)
}

// histories collects the lines of versions.
type histories map[Version][]line

func (h histories) addCell(c cell, p period) {
	for _, s := range []*string{&c.of.KeyID, &c.source.Principal, &c.source.Action, &c.source.Host} {
		*s = strings.ToValidUTF8(*s, "?") // see asText
	}
	h[c.of] = append(h[c.of], line{Source: c.source, Periods: []period{p}})
}

// written folds a batch that has become durable, which saves reading and decrypting it. If the summary is behind, it reads it later.
func (x *index) written(b *batch, head segment.Hash) {
	x.mu.Lock()
	defer x.mu.Unlock()
	defer x.changed()
	if !x.loaded || x.Head.Next != b.first || len(x.cells) >= maxCells {
		signal(x.urgent)
		return
	}
	if b.link {
		x.fold(&Entry{Kind: KindSegment, Sequence: b.first, Time: x.log.Now(), Boot: x.log.cfg.Boot})
	}
	for rest := b.buf; len(rest) > 0; {
		n := 2 + int(binary.BigEndian.Uint16(rest))
		e, err := decodeEntry(rest[2:n])
		if err != nil {
			e.Kind = KindHole
		}
		e.Sequence, e.Boot, rest = x.Head.Next, x.log.cfg.Boot, rest[n:]
		x.fold(&e)
	}
	x.Head.Hash = head
}

// note counts what gets no record. missing is what the log's next KindGap will count for it.
func (x *index) note(e *Entry, missing uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	defer x.changed()
	if x.unlogged += missing; len(x.cells) < maxCells {
		x.count(e)
	} else {
		x.gap(GapFull, e.Time.Add(-saveEvery), e.Time)
	}
}

// CountPublic adds an operation with a public key to the summary, because its caller depends on the version too.
func (l *Log) CountPublic(e Entry) {
	e.Outcome = Public
	l.index.note(&e, 0)
}
