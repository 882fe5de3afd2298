package usage

import (
	"context"
	"maps"
	"slices"
	"time"
)

const (
	// answerLines ends an answer before its next key, and bounds the lines of one key. Twice as many fit into a message between nodes.
	answerLines = 6000
	// lookupReads bounds how much of the log a lookup reads for a summary that is behind: some tenths of a second.
	lookupReads = 32
)

// Lookup asks the summary about keys.
type Lookup struct {
	KeyIDs []string
	Since  time.Time // lines, periods and gaps that ended earlier are left out
	// TotalsOf is the name of the only key, to get its Totals in place of its Lines.
	TotalsOf string
	// Origin chooses an inherited summary in place of the node's own.
	Origin OriginID
}

// storedIDs returns the ids of the keys whose histories answer the lookup.
func (q Lookup) storedIDs() []string {
	if q.TotalsOf != "" {
		return append(slices.Clip(q.KeyIDs), "") // see folded.count
	}
	return q.KeyIDs
}

// Line counts the uses of a version from one source.
type Line struct {
	Of     Version
	Source Source
	All    Tally
	// Recent counts the periods that reach Lookup.Since. The first of them may have begun earlier, which Recent.First shows.
	Recent Tally
}

// Total counts the uses of a key in one period. Refused includes what was withheld.
type Total struct {
	Outcome Outcome
	Tally
}

// Found is the summary's answer.
type Found struct {
	Keys    int // how many of the keys it covers; ask again for the rest
	Lines   []Line
	Totals  []Total
	Gaps    []Gap
	Began   time.Time // when the log began; zero if a gap covers that
	Records uint64    // at most so many records of the log are from Lookup.Since on
	// PublicSince is the time before which operations with public keys may be missing, as after an upgrade. They have no records
	// from which the summary could be rebuilt. Zero: none is missing.
	PublicSince time.Time

	Origin    OriginID // repeats Lookup.Origin
	Inherited []Origin // the other summaries that the node has, which this answer does not include
}

// Lookup answers from the summary, which includes every use that was recorded before the call, or else has a gap.
func (l *Log) Lookup(ctx context.Context, q Lookup) (found Found, err error) {
	if q.Origin != "" {
		return l.inherited.lookup(q)
	}
	if err := l.drain(ctx); err != nil {
		return found, err
	}
	end := l.Durable()
	err = l.index.step(ctx, func() (err error) { found, err = l.index.lookup(q, end); return err })
	if err != nil && ctx.Err() == nil { // run logs the cause
		found = Found{Keys: len(q.KeyIDs), Gaps: []Gap{{Cause: GapIndexing, To: l.Now()}}}
		err = nil
	}
	found.Inherited = l.Inherited()
	return found, err
}

// drain returns when all uses so far are on the disk.
func (l *Log) drain(ctx context.Context) error {
	l.mu.Lock()
	l.addSummaries(0)
	done := l.writing
	if len(l.pending.buf) > 0 {
		done = l.pending.done
		l.wake()
	}
	l.mu.Unlock()
	return l.await(ctx, done)
}

func (x *index) lookup(q Lookup, end uint64) (Found, error) {
	for range lookupReads {
		if next, cells := x.position(); next >= end || cells >= maxCells {
			break
		}
		if err := x.readLog(); err != nil {
			return Found{}, err
		}
	}
	found := x.coverage(q.Since, end)
	err := x.store.answer(q, x.unmerged(q.storedIDs()), x.log.Now(), &found)
	return found, err
}

// answer adds the lines or totals of as many keys as fit.
func (s *store) answer(q Lookup, unmerged map[string]histories, now time.Time, found *Found) error {
	for _, id := range q.storedIDs() {
		if len(found.Lines) >= answerLines {
			break
		}
		found.Keys = min(found.Keys+1, len(q.KeyIDs))
		all := histories{}
		maps.Copy(all, unmerged[id])
		if err := s.read(id, all); err != nil {
			return err
		}
		if q.TotalsOf != "" {
			found.Totals = append(found.Totals, all.totals(q, now)...)
			continue
		}
		lines := all.lines(q.Since, now, MaxLines)
		if len(lines) > answerLines {
			lines = all.lines(q.Since, now, answerLines/len(all))
		}
		found.Lines = append(found.Lines, lines...)
	}
	return nil
}

// coverage says what the summary lacks of the uses since a time, if the log has the records below end.
func (x *index) coverage(since time.Time, end uint64) Found {
	now := x.log.Now()
	x.log.mu.Lock()
	x.mu.Lock()
	p, unseen := x.progress, x.log.missing > x.unlogged
	records := end
	if i := slices.IndexFunc(x.spans, func(s span) bool { return !time.Unix(0, s.Latest).Before(since) }); i >= 0 {
		records -= min(end, x.spans[i].First)
	}
	x.mu.Unlock()
	x.log.mu.Unlock()
	gaps := slices.Clone(p.Gaps)
	if p.Hole {
		gaps = withGap(gaps, GapMissing, p.Last, now)
	}
	if unseen {
		gaps = withGap(gaps, GapFull, now.Add(-alarmEvery-FlushEvery), now)
	}
	if at := x.store.state.Evicted; !at.IsZero() {
		gaps = append(gaps, Gap{Cause: GapEvicted, To: at})
	}
	gaps = slices.DeleteFunc(gaps, func(g Gap) bool { return g.To.Before(since) })
	if p.Head.Next < end {
		gaps = withGap(gaps, GapIndexing, p.Last, now)
	}
	return Found{Gaps: gaps, Began: p.Began, Records: records, PublicSince: p.PublicSince}
}

// unmerged returns, for each of the keys, the uses that its stored histories do not have yet.
func (x *index) unmerged(ids []string) map[string]histories {
	byKey := make(map[string]histories, len(ids))
	for _, id := range ids {
		byKey[id] = histories{}
	}
	for _, c := range x.store.queue {
		for _, h := range c.changes {
			if all := byKey[h.Of.KeyID]; all != nil {
				all[h.Of] = append(all[h.Of], h.Lines...)
			}
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for c, p := range x.cells {
		if all := byKey[c.of.KeyID]; all != nil {
			all.addCell(c, *p)
		}
	}
	return byKey
}

func (h histories) lines(since, now time.Time, limit int) (out []Line) {
	for of, lines := range h {
		version := history{Lines: lines}
		version.compact(now, limit)
		for _, l := range version.Lines {
			sum := Line{Of: of, Source: l.Source}
			for _, p := range l.Periods {
				uses := p.tally()
				if sum.All.Add(uses); !uses.Last.Before(since) {
					sum.Recent.Add(uses)
				}
			}
			if sum.Recent.Count > 0 && l.Source.Outcome != Refused {
				out = append(out, sum)
			}
		}
	}
	return out
}

func (h histories) totals(q Lookup, now time.Time) (out []Total) {
	var sum history
	for of, lines := range h {
		for _, l := range lines {
			if l.Source.Outcome != Public && (of.KeyID != "" || l.Source.Principal == q.TotalsOf) {
				sum.Lines = append(sum.Lines, line{Source: Source{Outcome: l.Source.Outcome}, Periods: l.Periods})
			}
		}
	}
	sum.join(now)
	for _, l := range sum.Lines {
		for _, p := range l.Periods {
			if uses := p.tally(); !uses.Last.Before(q.Since) {
				out = append(out, Total{l.Source.Outcome, uses})
			}
		}
	}
	return out
}
