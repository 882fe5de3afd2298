package pipeline

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	// laneSlack is how much time a lane may make up after a timer has fired late.
	laneSlack = 10 * time.Millisecond
	// laneYield is how long a busy lane stays narrow after another identity's call.
	laneYield = 5 * time.Second
)

// lane limits the expensive calls of one identity. It runs as many calls at a time as the capacity has cores, rounded up, and pauses
// between calls to make up for the rounding. While other identities call too, it rounds down instead. On a small machine, rounding up
// occupies every processor, and Go does not read another caller's request from the network until a processor is free.
type lane struct {
	running *semaphore.Weighted
	narrow  *semaphore.Weighted
	opened  time.Time
	calls   int       // calls that are running, waiting or pausing
	freeAt  time.Time // when the work so far would be finished at the exact capacity
}

// lastCallers holds the latest calls of two different identities, newest first.
type lastCallers [2]struct {
	who fsm.Actor
	at  time.Time
}

// noteCall records a call for [rates.isContended]. Unauthenticated clients do not count, so they cannot narrow a lane.
func (r *rates) noteCall(who fsm.Actor, now time.Time) {
	if who == "" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last[0].who != who {
		r.last[1] = r.last[0]
	}
	r.last[0].who, r.last[0].at = who, now
}

// isContended reports whether an identity other than the lane's owner has called recently, while the lane was busy.
func (r *rates) isContended(l *lane, owner fsm.Actor) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	other := r.last[0]
	if other.who == owner {
		other = r.last[1]
	}
	return other.at.After(l.opened) && time.Since(other.at) < laneYield
}

// enterLane waits until the identity's lane has room for another expensive call. Go's scheduler has no priorities, so each
// running call can delay a heartbeat.
func (r *rates) enterLane(ctx context.Context, who fsm.Actor) (done func(), err error) {
	r.mu.Lock()
	l := r.lanes[who]
	if l == nil {
		l = &lane{
			running: semaphore.NewWeighted(int64(math.Ceil(r.cores))),
			narrow:  semaphore.NewWeighted(max(1, int64(r.cores))),
			opened:  time.Now(),
		}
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
	next := func() { l.running.Release(1); leave() }
	if r.isContended(l, who) {
		if err := l.narrow.Acquire(ctx, 1); err != nil {
			next()
			return nil, err
		}
		return func() { l.narrow.Release(1); next() }, nil
	}
	began := time.Now()
	return func() {
		if rest := r.restTime(l, began); rest > 0 {
			time.AfterFunc(rest, next)
		} else {
			next()
		}
	}, nil
}

// restTime returns how long a lane's slot stays taken after the end of a call that started at began.
func (r *rates) restTime(l *lane, began time.Time) time.Duration {
	if r.cores < 1 || r.cores == math.Ceil(r.cores) { // below one core, the rate limits enforce the capacity
		return 0
	}
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if earliest := began.Add(-laneSlack); l.freeAt.Before(earliest) {
		l.freeAt = earliest
	}
	l.freeAt = l.freeAt.Add(time.Duration(float64(now.Sub(began)) / r.cores))
	return l.freeAt.Sub(now)
}
