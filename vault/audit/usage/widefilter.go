package usage

import (
	"math/bits"

	"go.etcd.io/bbolt"
)

const (
	// wideFilterBits and wideFilterProbes give one false match in 24,000 spans, if every record is of another key.
	wideFilterBits   = 24 * spanRecords
	wideFilterProbes = 8
	// wideFilterSpans is how many of the latest spans keep their wide filters: four million records, in at most 12 MiB.
	wideFilterSpans = 2048
	// crowdedBits are set in span.Keys by some 35 keys. It then gives one false match in a thousand spans.
	crowdedBits = spanKeyBits / 10
)

// wideFilter is a second Bloom filter of a span's keys, because span.Keys matches nearly every key once it holds a thousand.
// A nil filter matches every key.
type wideFilter [wideFilterBits / 8]byte

// wideBits returns a key's bits in a wideFilter. Filters are stored, so this function must never change.
func wideBits(hash uint64) (all [wideFilterProbes]uint64) {
	const goldenRatio = 0x9e3779b97f4a7c15
	for i := range all {
		hash = (hash ^ hash>>32) * goldenRatio
		all[i] = (hash >> 32) % wideFilterBits
	}
	return all
}

func (f *wideFilter) add(hash uint64) {
	if f == nil {
		return
	}
	for _, bit := range wideBits(hash) {
		f[bit/8] |= 1 << (bit % 8)
	}
}

func (f *wideFilter) mayHave(hash uint64) bool {
	if f == nil {
		return true
	}
	for _, bit := range wideBits(hash) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

// crowded reports whether the span has so many keys that its wide filter is worth keeping.
func (s *span) crowded() bool {
	set := 0
	for _, b := range s.Keys {
		set += bits.OnesCount8(b)
	}
	return set > crowdedBits
}

// releaseWideFilters frees the filters that are no longer needed when another span begins.
func releaseWideFilters(spans []span) {
	if last := len(spans) - 1; last >= 0 && !spans[last].crowded() {
		spans[last].wide = nil
	}
	if oldest := len(spans) - wideFilterSpans; oldest >= 0 {
		spans[oldest].wide = nil
	}
}

// storedFilter is an entry of its own, because release 0.5 would discard a summary whose spans have another field. That release can
// extend or replace a span and leave its filter behind, so the filter says which records it covers.
type storedFilter struct {
	_    struct{} `cbor:",toarray"`
	End  uint64
	Boot string
	Bits *wideFilter
}

// loadWideFilters gives the latest spans the stored filters that cover exactly their records.
func (s *store) loadWideFilters(b *bbolt.Bucket, spans []span) error {
	for i := max(0, len(spans)-wideFilterSpans); i < len(spans); i++ {
		key := numbered(filterPrefix, spans[i].First)
		value := b.Get(key)
		if value == nil {
			continue
		}
		var stored storedFilter
		if err := s.decode(key, value, &stored); err != nil {
			return err
		}
		if stored.End == spans[i].End && stored.Boot == spans[i].Boot {
			spans[i].wide = stored.Bits
		}
	}
	return nil
}

// saveWideFilters writes the filters of new spans. It deletes those that are too old, or whose records are all below oldest.
func (c *change) saveWideFilters(spans []span, oldest uint64) {
	next := c.state.Progress.Head.Next
	c.deleteSpans(filterPrefix, max(oldest, next-min(next, wideFilterSpans*spanRecords)))
	for _, s := range spans {
		if s.wide != nil && s.crowded() {
			c.set(numbered(filterPrefix, s.First), storedFilter{End: s.End, Boot: s.Boot, Bits: s.wide})
		}
	}
}
