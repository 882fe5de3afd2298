package pipeline

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
)

// laneSlack is how far a lane may catch up after a timer that rang late.
const laneSlack = 10 * time.Millisecond

// lane is the expensive calls of one identity. It runs as many at a time as the capacity has cores, rounded up, and rests between them
// for as long as that rounding adds.
type lane struct {
	running *semaphore.Weighted
	calls   int       // that run, wait or rest
	free    time.Time // when the capacity would have done the work so far
}

// begin waits until few expensive calls of an identity run. Go's scheduler has no priorities, so each one that runs is ahead of a
// heartbeat.
func (r *rates) begin(ctx context.Context, who fsm.Actor) (done func(), err error) {
	r.mu.Lock()
	l := r.lanes[who]
	if l == nil {
		l = &lane{running: semaphore.NewWeighted(int64(math.Ceil(r.cores)))}
		r.lanes[who] = l
	}
	l.calls++
	r.mu.Unlock()
	leave := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if l.calls--; l.calls == 0 {
			delete(r.lanes, who)
		}
	}
	if err := l.running.Acquire(ctx, 1); err != nil {
		leave()
		return nil, err
	}
	began := time.Now()
	next := func() { l.running.Release(1); leave() }
	return func() {
		if rest := r.rest(l, began); rest > 0 {
			time.AfterFunc(rest, next)
		} else {
			next()
		}
	}, nil
}

// rest is how long a lane's slot stays taken after a call that began then.
func (r *rates) rest(l *lane, began time.Time) time.Duration {
	if r.cores < 1 || r.cores == math.Ceil(r.cores) { // below one core the rates do it
		return 0
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if earliest := began.Add(-laneSlack); l.free.Before(earliest) {
		l.free = earliest
	}
	l.free = l.free.Add(time.Duration(float64(now.Sub(began)) / r.cores))
	return l.free.Sub(now)
}
