package usage

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// MaxLines bounds the lines that a node's summary tells apart for one version. An external CA can name any number of callers.
const MaxLines = 512

// Public is the outcome of an operation that needed only a public key. The summary counts it, but the log has no such record.
const Public Outcome = 128

// Tally counts uses, and has the times of the first and the last one.
type Tally struct {
	Count       uint64
	First, Last time.Time
}

// Add includes other uses.
func (t *Tally) Add(other Tally) {
	if other.Count == 0 {
		return
	}
	if t.Count == 0 || other.First.Before(t.First) {
		t.First = other.First
	}
	if t.Count == 0 || other.Last.After(t.Last) {
		t.Last = other.Last
	}
	t.Count += other.Count
}

// Source is what the uses in a line of the summary have in common. The overflow beyond MaxLines has only an outcome.
type Source struct {
	Principal string  `cbor:"1,keyasint,omitempty"`
	Action    string  `cbor:"2,keyasint,omitempty"`
	Host      string  `cbor:"3,keyasint,omitempty"` // empty for a node's own uses, and if the version has too many lines
	Outcome   Outcome `cbor:"4,keyasint,omitempty"`
}

// Overflow reports whether the line stands for the callers beyond MaxLines.
func (s Source) Overflow() bool { return s == Source{Outcome: s.Outcome} }

// period counts uses between two times, in Unix nanoseconds. A negative count takes back results that were withheld.
type period struct {
	_                  struct{} `cbor:",toarray"`
	First, Last, Count int64
}

func (p *period) add(other period) {
	p.First, p.Last, p.Count = min(p.First, other.First), max(p.Last, other.Last), p.Count+other.Count
}

func (p period) tally() Tally {
	return Tally{uint64(p.Count), time.Unix(0, p.First).UTC(), time.Unix(0, p.Last).UTC()}
}

// resolution is the length of the periods of an age. Each length divides the next, and a line has about a hundred periods at most.
func resolution(age time.Duration) time.Duration {
	const day = 24 * time.Hour
	switch {
	case age < 2*day:
		return time.Hour
	case age < 8*day:
		return 6 * time.Hour
	case age < 32*day:
		return day
	case age < 400*day:
		return 30 * day
	}
	return math.MaxInt64
}

// coarsen sorts periods in place, joins those that their age no longer tells apart, and drops those without a use.
func coarsen(periods []period, now time.Time) []period {
	slices.SortFunc(periods, func(a, b period) int { return cmp.Compare(a.First, b.First) })
	out := periods[:0]
	for _, p := range periods {
		step := int64(resolution(now.Sub(time.Unix(0, p.Last)).Abs()))
		if n := len(out) - 1; n >= 0 && (p.First <= out[n].Last || out[n].First/step == p.Last/step) {
			out[n].add(p)
		} else {
			out = append(out, p)
		}
	}
	return slices.DeleteFunc(out, func(p period) bool { return p.Count <= 0 })
}

type line struct {
	_       struct{} `cbor:",toarray"`
	Source  Source
	Periods []period
}

// last needs a line that was coarsened.
func (l line) last() int64 { return l.Periods[len(l.Periods)-1].Last }

// history is what the summary has of one version. Version 0 has the refusals of a key.
type history struct {
	_     struct{} `cbor:",toarray"`
	Of    Version
	Lines []line
}

// compact leaves one line for each source, the latest first. Beyond limit lines, the older ones lose their hosts, and then their names.
func (h *history) compact(now time.Time, limit int) {
	h.join(now)
	if len(h.Lines) > limit {
		for i := limit / 2; i < len(h.Lines); i++ {
			h.Lines[i].Source.Host = ""
		}
		h.join(now)
	}
	if len(h.Lines) > limit {
		for i := limit; i < len(h.Lines); i++ {
			h.Lines[i].Source = Source{Outcome: h.Lines[i].Source.Outcome}
		}
		h.join(now)
	}
}

// join copies the periods, which the lines may share with a chunk.
func (h *history) join(now time.Time) {
	var out []line
	at := map[Source]int{}
	for _, l := range h.Lines {
		i, found := at[l.Source]
		if !found {
			i = len(out)
			at[l.Source], out = i, append(out, line{Source: l.Source})
		}
		out[i].Periods = append(out[i].Periods, l.Periods...)
	}
	for i := range out {
		out[i].Periods = coarsen(out[i].Periods, now)
	}
	h.Lines = slices.DeleteFunc(out, func(l line) bool { return len(l.Periods) == 0 })
	slices.SortStableFunc(h.Lines, func(a, b line) int { return cmp.Compare(b.last(), a.last()) })
}
