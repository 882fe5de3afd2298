package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A follower's window is the number of unconfirmed bytes at which new writes start to wait. It is minWindow, plus the bytes that the
	// follower confirmed during the last round trip plus queueTime. On a link with spare capacity, the window therefore grows with each
	// round trip. On a saturated link, an entry queues for queueTime plus the time needed to send minWindow bytes. That is half a second at
	// 2 Mbit/s. It must stay well below 1.25 s, after which a node that has not received a restriction gets no lease.
	minWindow = 64 << 10
	queueTime = 250 * time.Millisecond
	// longestRoundTrip caps the round trip that is used to size a follower's window. Queueing in the network lengthens the measured round
	// trip, which would otherwise enlarge the window and cause still more queueing.
	longestRoundTrip = 500 * time.Millisecond
	// A follower that makes no progress for stallTime plus two round trips counts as stalled, and writers stop waiting for it. stallTime is
	// longer than a TCP retransmission, because even a brief pause in throttling can admit more entries than a slow link carries in many
	// seconds.
	stallTime = time.Second
	// A write of up to smallWrite bytes, such as a symmetric key or a wallet's signature, is admitted before larger writes. A small write
	// waits at most maxSmallDelay, in which even a slow link carries hundreds of them. A larger write waits at most maxLargeDelay. These
	// limits ensure that no follower can stop the cluster's writes.
	smallWrite                   = 2 << 10
	maxSmallDelay, maxLargeDelay = 2500 * time.Millisecond, 10 * time.Second
	// maxOwed limits how many unconfirmed entries the throttle tracks for one follower. Forgetting older entries is harmless, because this
	// many entries already overfill any realistic window.
	maxOwed = 8192
)

// throttle slows bulk writes to the pace of the slowest follower that serves clients in another site. A majority can commit without that
// follower, so it could otherwise fall far behind. It would then receive each restriction (such as a revocation) too late to keep its
// serving lease.
type throttle struct {
	node *Node

	mu       sync.Mutex
	term     uint64
	backlogs map[NodeID]*backlog // the backlog of each follower that can delay writes, for the current term
	admitted int                 // bytes of the writes that were admitted and have not finished
	waiting  []*waitingWrite     // the delayed writes, in the order in which they will be admitted
}

type waitingWrite struct {
	size     int
	admitted chan struct{}
}

// backlog tracks the log entries that one follower has not confirmed yet. All sizes count the bytes of the entries' data.
type backlog struct {
	roundTrip      time.Duration
	confirmedIndex uint64
	owed           []owedEntry // the committed entries that the follower has not confirmed
	owedSize       int
	receipts       []receipt // the follower's recent confirmations, oldest first
	received       int       // the total size of the receipts
	// credit is the number of bytes that may be written although the follower's window is full, as it is after an outage. Half of the bytes
	// that the follower confirms during that time become credit. The follower therefore still catches up, but writers need not wait until
	// it has finished.
	credit int
	// heard is when the follower last answered. moved is when it last confirmed an entry, or last had no entries to confirm.
	heard, moved time.Time
}

type owedEntry struct {
	index uint64
	size  int
}

type receipt struct {
	at   time.Time
	size int
}

// Throttle delays a write of the given size while a follower that serves clients in another site is too far behind. If all nodes are in one
// site, it instead limits the number of concurrent writes; see takeWriteSlot. A leader calls Throttle before Propose for writes that can
// wait, but never for a restriction. It must call done when the write has ended. Throttle fails only if ctx ends.
func (n *Node) Throttle(ctx context.Context, size int) (done func(), err error) {
	if n.links.longestKnownRoundTrip() <= Distant {
		return n.takeWriteSlot(ctx)
	}
	t := &n.throttle
	w := &waitingWrite{size: size, admitted: make(chan struct{})}
	limit := maxLargeDelay
	t.change(func() {
		at := len(t.waiting)
		if size <= smallWrite {
			limit = maxSmallDelay
			if large := slices.IndexFunc(t.waiting, func(w *waitingWrite) bool { return w.size > smallWrite }); large >= 0 {
				at = large
			}
		}
		t.waiting = slices.Insert(t.waiting, at, w)
	})
	done = func() { t.change(func() { t.admitted -= size }) }
	select {
	case <-w.admitted:
		return done, nil
	case <-time.After(limit):
	case <-ctx.Done():
	}
	t.change(func() {
		if i := slices.Index(t.waiting, w); i >= 0 {
			t.waiting, t.admitted = slices.Delete(t.waiting, i, i+1), t.admitted+size
		}
	})
	if err := ctx.Err(); err != nil {
		done()
		return nil, err
	}
	return done, nil
}

// change runs f under the lock, and then admits as many waiting writes as the followers have room for. It is called for every answered
// heartbeat, which is often enough to release the writers when a follower has stalled.
func (t *throttle) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	for len(t.waiting) > 0 && t.reserve(t.waiting[0].size) {
		close(t.waiting[0].admitted)
		t.waiting = t.waiting[1:]
	}
}

// reserve tries to admit a write of the given size, and reports whether it did. Every follower must either have room in its window or have
// credit left (see backlog.credit).
func (t *throttle) reserve(size int) bool {
	now := time.Now()
	for _, b := range t.backlogs {
		if b.isWindowFull(t.admitted, now) && b.credit <= 0 {
			return false
		}
	}
	for _, b := range t.backlogs {
		if b.isWindowFull(t.admitted, now) {
			b.credit -= size
		}
	}
	t.admitted += size
	return true
}

// noteCommitted records a command that this leader has committed. It is called for every command, throttled or not.
func (t *throttle) noteCommitted(index uint64, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, b := range t.backlogs {
		if index <= b.confirmedIndex {
			continue
		}
		switch len(b.owed) {
		case 0:
			b.moved = time.Now()
		case maxOwed:
			b.owed, b.owedSize = b.owed[1:], b.owedSize-b.owed[0].size
		}
		b.owed, b.owedSize = append(b.owed, owedEntry{index, size}), b.owedSize+size
	}
}

// noteConfirmed records a message that a follower has accepted.
func (t *throttle) noteConfirmed(by NodeID, q *raft.AppendEntriesRequest) {
	var roundTrip time.Duration // 0 means that this follower does not hold writers back
	if heartbeat(q) {
		roundTrip = t.node.servingRoundTrip(by)
	}
	t.change(func() {
		if q.Term > t.term {
			t.term, t.backlogs = q.Term, make(map[NodeID]*backlog)
		}
		b := t.backlogs[by]
		switch {
		case q.Term < t.term, b == nil && roundTrip == 0:
		case !heartbeat(q):
			b.confirm(q, t.admitted, time.Now())
		case roundTrip == 0:
			delete(t.backlogs, by)
		case b == nil:
			t.backlogs[by] = &backlog{roundTrip: roundTrip, heard: time.Now()}
		default:
			b.roundTrip, b.heard = roundTrip, time.Now()
		}
	})
}

// servingRoundTrip returns the round trip to a member that serves in another site, and 0 for any other node.
func (n *Node) servingRoundTrip(id NodeID) time.Duration {
	roundTrip := n.links.roundTrip(id)
	if roundTrip <= Distant {
		return 0
	}
	if m := n.Leases.member(id); m.ID == "" || m.Withheld || m.Guest {
		return 0
	}
	return min(roundTrip, longestRoundTrip)
}

func (b *backlog) confirm(q *raft.AppendEntriesRequest, admitted int, now time.Time) {
	if b.heard = now; lastOf(q) <= b.confirmedIndex {
		return
	}
	size := 0
	for _, e := range q.Entries {
		size += len(e.Data)
	}
	b.confirmedIndex, b.moved = lastOf(q), now
	b.receipts, b.received = append(b.receipts, receipt{now, size}), b.received+size
	b.owed = slices.DeleteFunc(b.owed, func(e owedEntry) bool {
		if e.index <= b.confirmedIndex {
			b.owedSize -= e.size
		}
		return e.index <= b.confirmedIndex
	})
	if b.isWindowFull(admitted, now) {
		b.credit = min(b.credit+size/2, minWindow)
	} else {
		b.credit = 0
	}
}

// isWindowFull reports whether new writes should wait for this follower. They should if its unconfirmed entries and the writes already
// admitted fill its window. It returns false for a stalled follower, so that such a follower does not block writes.
func (b *backlog) isWindowFull(admitted int, now time.Time) bool {
	for len(b.receipts) > 0 && now.Sub(b.receipts[0].at) > b.roundTrip+queueTime {
		b.receipts, b.received = b.receipts[1:], b.received-b.receipts[0].size
	}
	patience := stallTime + 2*b.roundTrip
	stalled := now.Sub(b.heard) > patience || len(b.owed) > 0 && now.Sub(b.moved) > patience
	return !stalled && admitted+b.owedSize >= minWindow+b.received
}
