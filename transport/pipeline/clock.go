package pipeline

import (
	"sync/atomic"
	"time"
)

// clockCacheTime is how long one reading of the cluster's agreed time is reused. During that period, the reading is advanced with Go's own
// clock. The cache exists because a reading costs a system call, and one request checks its credential's dates several times.
const clockCacheTime = time.Millisecond

// cached returns a cheaper version of the clock. The new clock reads the original at most once per clockCacheTime, and in between adds the
// elapsed time to the last reading.
func (read clock) cached() clock {
	type reading struct {
		at, agreed time.Time
		sure       bool
	}
	var last atomic.Pointer[reading]
	return func() (time.Time, bool) {
		now := time.Now()
		// Reuse the last reading only if both the monotonic clock and the wall clock say that it is recent. Neither suffices alone: the
		// monotonic clock stops while the machine sleeps, and the wall clock can be set.
		if r := last.Load(); r != nil && now.After(r.at) && now.Sub(r.at) < clockCacheTime &&
			now.Round(0).Sub(r.at.Round(0)).Abs() < clockCacheTime {
			return r.agreed.Add(now.Sub(r.at)), r.sure
		}
		agreed, sure := read()
		last.Store(&reading{now, agreed, sure})
		return agreed, sure
	}
}
