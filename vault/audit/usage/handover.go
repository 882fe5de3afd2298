package usage

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/bbolt"
)

const (
	// partVersions and partBytes end a part. With one more history of the largest size, it fits into a message between nodes.
	partVersions = 4096
	partBytes    = 2 << 20
	// historyKeyBytes is the length of the key under which a history is stored.
	historyKeyBytes = 1 + 8 + 8
)

// PartQuery asks for the next part of a summary.
type PartQuery struct {
	Origin OriginID // empty: the node's own summary
	After  []byte   // SummaryPart.Next of the previous part; nil for the first one
}

// SummaryPart is a piece of a summary on its way to another node. Each version is in exactly one part, with all its uses.
type SummaryPart struct {
	Histories []history
	Coverage  Found  // without lines
	Next      []byte // nil in the last part
}

// SummaryPart returns a part of the node's own summary, or of one that it has inherited.
func (l *Log) SummaryPart(ctx context.Context, q PartQuery) (part SummaryPart, err error) {
	if q.After != nil && len(q.After) != historyKeyBytes {
		return part, fmt.Errorf("usage: a position in a summary has %d bytes, not %d", historyKeyBytes, len(q.After))
	}
	if q.Origin != "" {
		err = l.inherited.with(q.Origin, func(s *store) (err error) {
			part, err = s.part(q.After, histories{}, l.Now())
			part.Coverage = s.coverage()
			return err
		})
		return part, err
	}
	if err := l.drain(ctx); err != nil {
		return part, err
	}
	x := l.index
	end := l.Durable()
	// A full disk is a reason to replace a node. What cannot be saved is sent from memory, and what cannot be read is a gap.
	_ = x.advance(ctx, end, false)
	err = x.step(ctx, func() (err error) {
		part, err = x.store.part(q.After, x.allUnmerged(), l.Now())
		part.Coverage = x.coverage(time.Time{}, end)
		return err
	})
	return part, err
}

// allUnmerged returns the uses that the stored histories do not have yet.
func (x *index) allUnmerged() histories {
	all := histories{}
	for _, c := range x.store.queue {
		for _, h := range c.changes {
			all[h.Of] = append(all[h.Of], h.Lines...)
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for c, p := range x.cells {
		all.addCell(c, *p)
	}
	return all
}

// part returns the histories after a key, with their unmerged uses. A merge between two parts therefore changes neither.
func (s *store) part(after []byte, unmerged histories, now time.Time) (SummaryPart, error) {
	byKey, last, err := s.historiesAfter(after)
	if err != nil {
		return SummaryPart{}, err
	}
	for of, lines := range unmerged {
		key := string(s.historyKey(of))
		if key > string(after) && (last == nil || key <= string(last)) {
			byKey[key] = history{Of: of, Lines: append(byKey[key].Lines, lines...)}
		}
	}
	part := SummaryPart{Next: last}
	size := 0
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		h := byKey[key]
		h.compact(now, MaxLines)
		part.Histories = append(part.Histories, h)
		size += h.size()
		if size >= partBytes || len(part.Histories) == partVersions {
			part.Next = []byte(key)
			break
		}
	}
	return part, nil
}

// size estimates the bytes of the encoded history, and errs upwards.
func (h *history) size() int {
	const framing = 32 // enough for a period, or for what surrounds the texts
	n := framing + len(h.Of.KeyID)
	for _, l := range h.Lines {
		n += len(l.Source.Principal) + len(l.Source.Action) + len(l.Source.Host) + framing*(1+len(l.Periods))
	}
	return n
}

// historiesAfter reads about one part of the stored histories. If more may follow, it returns the key of the last one. It
// checks the digest of every shard that it passes.
func (s *store) historiesAfter(after []byte) (byKey map[string]history, last []byte, err error) {
	byKey = map[string]history{}
	if s.state.Bytes == 0 {
		return byKey, nil, nil
	}
	var shard uint64
	if after != nil {
		shard = shardOf(after)
	}
	size := 0
	collect := func(k, v []byte) error {
		if last != nil || bytes.Compare(k, after) <= 0 {
			return nil
		}
		var h history
		if err := s.decode(k, v, &h); err != nil {
			return err
		}
		byKey[string(k)] = h
		size += h.size()
		if size >= partBytes || len(byKey) == partVersions {
			last = bytes.Clone(k)
		}
		return nil
	}
	err = s.view(func(tx *bbolt.Tx) (err error) {
		for ; err == nil && last == nil && shard < 1<<shardBits; shard++ {
			err = s.scanShard(tx, shard, collect)
		}
		return err
	})
	return byKey, last, err
}
