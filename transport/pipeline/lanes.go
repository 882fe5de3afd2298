package pipeline

import (
	"context"
	"math"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
)

const (
	// laneSlack is how much lost time a lane may recover. If a pause between calls lasts too long because its timer fires late, the
	// following pauses are shortened by up to this much.
	laneSlack = 10 * time.Millisecond
	// laneYield is how long a busy lane runs fewer calls at a time after another identity has made a call.
	laneYield = 5 * time.Second
)

// lane limits how many expensive calls of one identity run at a time. The limit is the number of cores that clients may use
// (Config.Capacity), which may be a fraction. Normally the lane rounds that number up, and pauses between calls to make up for the
// rounding. While other identities are calling too, it rounds down instead. The reason is that rounding up occupies every processor of a
// small machine, and Go does not read another caller's request from the network until a processor is free.
type lane struct {
	running *semaphore.Weighted
	narrow  *semaphore.Weighted
	opened  time.Time
	calls   int // number of calls that are running, waiting or pausing
	// freeAt is when the lane's calls so far would have finished, had they used exactly Config.Capacity cores. Pauses last until then.
	freeAt time.Time
}

// lastCallers records the two identities that called most recently, and when each last called. The newest comes first.
type lastCallers [2]struct {
	who fsm.Actor
	at  time.Time
}

// noteCall records that an identity has just called, for [rates.isContended]. Unauthenticated clients are not recorded, so that they cannot
// reduce how many calls another identity may run at a time.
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

// isContended reports whether the lane should leave a processor free for other callers. That is the case if an identity other than the
// lane's owner has called within laneYield, and after the lane became busy.
func (r *rates) isContended(l *lane, owner fsm.Actor) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	other := r.last[0]
	if other.who == owner {
		other = r.last[1]
	}
	return other.at.After(l.opened) && time.Since(other.at) < laneYield
}

// enterLane waits until the identity may start another expensive call. The caller must call done afterwards. Such calls are limited because
// Go's scheduler has no priorities, so each running call can delay the node's heartbeats.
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
		if rest := r.pauseAfterCall(l, began); rest > 0 {
			time.AfterFunc(rest, next)
		} else {
			next()
		}
	}, nil
}

// pauseAfterCall returns how long to pause after an expensive call before its slot in the lane is given to the next call. The pause keeps
// the lane's average use of processors within a fractional capacity. began is when the call started.
func (r *rates) pauseAfterCall(l *lane, began time.Time) time.Duration {
	// A whole number of cores was not rounded, and needs no pause. Below one core, the rate limits already enforce the capacity.
	if r.cores < 1 || r.cores == math.Ceil(r.cores) {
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
