package usage

import (
	"math"
	"sort"
	"time"
)

const (
	// spanRecords is how many records a search may have to read to find one: a few milliseconds.
	spanRecords = 2048
	// spanKeyBits keeps the spans of a log of the default size within 3 MB.
	spanKeyBits = 1024
)

// span describes consecutive records of one process, so that a search can pass over them. It has the earliest and the latest of their
// times, and so does not rely on a clock that only moves forwards.
type span struct {
	_                struct{} `cbor:",toarray"`
	First, End       uint64
	Earliest, Latest int64 // Unix nanoseconds
	Boot             string
	Keys             [spanKeyBits / 8]byte // a Bloom filter of the records' KeyID
	AnyKey           bool                  // a record concerns every key

	wide *wideFilter // nil unless it has the keys of all the records
}

// keyHash is FNV-1a.
func keyHash(key string) uint64 {
	const offset, prime = 14695981039346656037, 1099511628211
	h := uint64(offset)
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * prime
	}
	return h
}

// keyBits returns the bits in span.Keys of the key with a hash.
func keyBits(h uint64) [3]uint64 {
	return [3]uint64{h % spanKeyBits, (h >> 20) % spanKeyBits, (h >> 40) % spanKeyBits}
}

// withRecord extends the last span, or begins another.
func withRecord(spans []span, e *Entry) []span {
	if n := len(spans) - 1; n < 0 || spans[n].End != e.Sequence || spans[n].Boot != e.Boot || e.Sequence%spanRecords == 0 {
		releaseWideFilters(spans)
		spans = append(spans, span{First: e.Sequence, Boot: e.Boot, Earliest: math.MaxInt64, Latest: math.MinInt64, wide: new(wideFilter)})
	}
	s := &spans[len(spans)-1]
	s.End, s.AnyKey = e.Sequence+1, s.AnyKey || e.ofAnyKey()
	if e.Kind == KindSegment || e.Kind == KindStart { // no query wants these
		return spans
	}
	s.Earliest, s.Latest = min(s.Earliest, e.from().UnixNano()), max(s.Latest, e.Time.UnixNano())
	hash := keyHash(e.KeyID)
	s.wide.add(hash)
	for _, bit := range keyBits(hash) {
		s.Keys[bit/8] |= 1 << (bit % 8)
	}
	return spans
}

func (s *span) mayHave(key string) bool {
	hash := keyHash(key)
	for _, bit := range keyBits(hash) {
		if s.Keys[bit/8]&(1<<(bit%8)) == 0 {
			return s.AnyKey
		}
	}
	return s.AnyKey || s.wide.mayHave(hash)
}

// mayMatch is true if the query wants a record of the span, and sometimes if it does not.
func (s *span) mayMatch(q *Query) bool {
	if time.Unix(0, s.Latest).Before(q.Since) || (!q.Until.IsZero() && !time.Unix(0, s.Earliest).Before(q.Until)) {
		return false
	}
	return q.KeyID == "" || s.mayHave(q.KeyID) || (q.KeyName != "" && s.mayHave(q.KeyName))
}

// seek returns the first record from a number on that a query may want. boot is the process that wrote the record before it; empty if
// that is not known. Records that no span describes are never passed over. A nil index knows none.
func (x *index) seek(q *Query, from uint64) (to uint64, boot string) {
	if x == nil {
		return from, ""
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := sort.Search(len(x.spans), func(i int) bool { return x.spans[i].End >= from }); i < len(x.spans); i++ {
		s := &x.spans[i]
		if s.First > from {
			break
		}
		if s.End > from && s.mayMatch(q) {
			if s.First < from {
				boot = s.Boot
			}
			break
		}
		from, boot = s.End, s.Boot
	}
	return from, boot
}
