package pipeline

import (
	"sync/atomic"
	"time"
)

// clockKept is how long a reading of the agreed time is extrapolated with Go's clocks. A reading costs a system call, and one request
// checks its credential's dates several times.
const clockKept = time.Millisecond

// kept returns a clock that calls read at most once per clockKept, and extrapolates in between.
func (read clock) kept() clock {
	type reading struct {
		at, agreed time.Time
		sure       bool
	}
	var last atomic.Pointer[reading]
	return func() (time.Time, bool) {
		now := time.Now()
		// The monotonic clock stops while the machine sleeps, and the wall clock can be set, so both must agree.
		if r := last.Load(); r != nil && now.After(r.at) && now.Sub(r.at) < clockKept && now.Round(0).Sub(r.at.Round(0)).Abs() < clockKept {
			return r.agreed.Add(now.Sub(r.at)), r.sure
		}
		agreed, sure := read()
		last.Store(&reading{now, agreed, sure})
		return agreed, sure
	}
}
