package pipeline

import (
	"sync/atomic"
	"time"
)

// clockCacheTime is how long a reading of the agreed time is extrapolated with Go's clocks. A reading costs a system call, and one request
// checks its credential's dates several times.
const clockCacheTime = time.Millisecond

// cached returns a clock that calls read at most once per clockCacheTime, and extrapolates in between.
func (read clock) cached() clock {
	type reading struct {
		at, agreed time.Time
		sure       bool
	}
	var last atomic.Pointer[reading]
	return func() (time.Time, bool) {
		now := time.Now()
		// The monotonic clock stops while the machine sleeps, and the wall clock can be set, so both must agree.
		if r := last.Load(); r != nil && now.After(r.at) && now.Sub(r.at) < clockCacheTime &&
			now.Round(0).Sub(r.at.Round(0)).Abs() < clockCacheTime {
			return r.agreed.Add(now.Sub(r.at)), r.sure
		}
		agreed, sure := read()
		last.Store(&reading{now, agreed, sure})
		return agreed, sure
	}
}
