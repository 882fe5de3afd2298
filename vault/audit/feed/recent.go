package feed

import (
	"slices"
	"sync"

	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// logged is a record of the usage log, as all receivers get it.
type logged struct {
	Record
	kind usage.Kind
	boot string
}

func appendLogged(all []logged, entries []usage.Entry) []logged {
	all = slices.Grow(all, len(entries))
	for i := range entries {
		all = append(all, logged{ofUsage(&entries[i]), entries[i].Kind, entries[i].Boot})
	}
	return all
}

// recent has the latest records that any feed of a node has read. So a record is checked, unsealed and decoded once for all receivers that keep up.
// Its lock is held while the disk works, but never while a receiver does.
type recent struct {
	mu      sync.Mutex
	tail    *usage.Tail // goes on behind the records; nil: there are none
	first   uint64
	records []logged // numbered from first on, without a hole
}

// read shows up to limit records from a number on. A feed that is behind these records reads with its own tail, which may be nil, and gets it back for the next time.
// The feed that is furthest gives its tail to all.
func (c *recent) read(log *usage.Log, own *usage.Tail, from uint64, limit int, show func([]logged)) (*usage.Tail, error) {
	if own == nil {
		own = log.Tail(from)
	}
	own.Skip(from)
	c.mu.Lock()
	if c.tail != nil && from < c.first {
		c.mu.Unlock()
		entries, err := own.Read(limit)
		show(appendLogged(nil, entries))
		return own, err
	}
	defer c.mu.Unlock()
	if c.tail == nil || from-c.first > uint64(len(c.records)) {
		c.tail, c.first, c.records, own = own, from, nil, nil
	}
	if old := min(int(from-c.first), len(c.records)-maxBatch); old >= maxBatch/2 {
		c.first, c.records = c.first+uint64(old), slices.Delete(c.records, 0, old)
	}
	at := int(from - c.first)
	entries, err := c.tail.Read(at + limit - len(c.records))
	if err != nil {
		c.tail = nil
		return nil, err
	}
	c.records = appendLogged(c.records, entries)
	show(c.records[at:min(at+limit, len(c.records))])
	if slices.ContainsFunc(entries, func(e usage.Entry) bool { return e.Kind == usage.KindHole }) { // each feed is told what it lacks itself
		c.first, c.records = entries[len(entries)-1].Sequence+1, nil
	}
	return own, nil
}
