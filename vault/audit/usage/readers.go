package usage

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/time/rate"
)

// ErrReads: a reader has caused as many records as one may. The read must be refused, because it would leave no trace.
var ErrReads = errors.New("you have read too many different things in a short time, and each read is recorded; wait a second")

// How many reads are recorded. Each reader has a limit of his own, so nobody can keep another from reading. One who tries all day fills some 30 MB of the log.
// A foreign authority makes as many names as it likes, so they share a second limit: enough for 3,000 programs that poll, and a twentieth of what 1,000 uses a second write.
const (
	readsForeign, readsForeignBurst = 50, 20_000 // records of all principals of one authority, a second
	readsEach, readsEachBurst       = 1, 1000    // records of one principal, a second
	maxReaders                      = 16384      // principals that are told apart
	maxRemembered                   = 4096       // reads whose repeats are counted
	// rememberFor is how long after its last repeat a read is new again. It is longer than the pauses of programs that poll.
	rememberFor = 15 * time.Minute
)

// sameRead is what a read has in common with its repeats, such as the pages of one list.
type sameRead struct {
	principal, credential, action, what, door string
	from                                      netip.Addr
}

// repeats are those of one read that no record has yet.
type repeats struct {
	count uint64
	since time.Time // of the first of them
	last  Entry
}

type readers struct {
	mu          sync.Mutex
	limits      *simplelru.LRU[string, *rate.Limiter]
	authorities map[string]*rate.Limiter // only administrators add one
	seen        *simplelru.LRU[sameRead, *repeats]
}

func (l *Log) newReaders() *readers {
	limits, err := simplelru.NewLRU[string, *rate.Limiter](maxReaders, nil)
	seen, err2 := simplelru.NewLRU(maxRemembered, func(_ sameRead, r *repeats) { l.recordRepeats(r) })
	if err != nil || err2 != nil {
		panic(errors.Join(err, err2)) // of constant sizes
	}
	return &readers{limits: limits, authorities: map[string]*rate.Limiter{}, seen: seen}
}

// RecordRead records in the buffer that somebody reads what the entry's Action and Reason say. After an error he must not get it.
// Repeats are counted, and the last one is recorded within a minute, with the count of the others in Missing.
// authority is the foreign one that vouches for the reader; empty: the cluster gave him his name.
func (l *Log) RecordRead(ctx context.Context, authority string, e Entry) error {
	e.Kind, e.Time, e.Outcome = KindRead, l.Now(), Done
	from, _ := netip.ParseAddrPort(e.Address)
	same := sameRead{e.Principal, e.Credential, e.Action, e.Reason, e.Door, from.Addr()}
	l.mu.Lock()
	full := l.full
	l.mu.Unlock()
	if !full { // else there is no record to charge him for
		if repeat, err := l.readers.admit(same, authority, e); repeat || err != nil {
			return err
		}
	}
	if _, err := l.Append(ctx, &e); err != nil {
		return err
	}
	if e.Sequence == 0 { // the log is full, and has counted it. The next one is no repeat of a record
		return nil
	}
	l.readers.mu.Lock()
	defer l.readers.mu.Unlock()
	if r, known := l.readers.seen.Get(same); known {
		r.last.Time = e.Time
	} else {
		l.readers.seen.Add(same, &repeats{last: e})
	}
	return nil
}

// admit counts a repeat. It charges the reader for each record that he causes: that of a new read, and that of a new count.
func (rs *readers) admit(same sameRead, authority string, e Entry) (repeat bool, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r, known := rs.seen.Get(same)
	repeat = known && e.Time.Sub(r.last.Time).Abs() < rememberFor
	if !repeat || r.count == 0 {
		limit, known := rs.limits.Get(e.Principal)
		if !known {
			limit = rate.NewLimiter(readsEach, readsEachBurst)
			rs.limits.Add(e.Principal, limit)
		}
		if !limit.AllowN(e.Time, 1) {
			return false, ErrReads
		}
		if authority != "" && rs.authorities[authority] == nil {
			rs.authorities[authority] = rate.NewLimiter(readsForeign, readsForeignBurst)
		}
		if authority != "" && !rs.authorities[authority].AllowN(e.Time, 1) {
			return false, fmt.Errorf("%w; all clients of CA %s count together", ErrReads, authority)
		}
	}
	if repeat {
		if r.count == 0 {
			r.since = e.Time
		}
		r.count, r.last = r.count+1, e
	}
	return repeat, nil
}

// countReads records the repeats that have waited so long.
func (l *Log) countReads(waited time.Duration) {
	l.readers.mu.Lock()
	defer l.readers.mu.Unlock()
	now := l.Now()
	for _, r := range l.readers.seen.Values() {
		if now.Sub(r.since).Abs() >= waited {
			l.recordRepeats(r)
		}
	}
}

// recordRepeats does not wait for room in the buffer: the count stays for the next time. The lock of the readers is held.
func (l *Log) recordRepeats(r *repeats) {
	if r.count == 0 {
		return
	}
	e := r.last
	e.Missing, e.quiet = r.count-1, true
	if full, err := l.append(&e, false); full == nil && err == nil {
		r.count = 0
	}
}
