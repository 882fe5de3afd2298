package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// A follower's window is minWindow, plus what it has confirmed within its round trip and queueTime. On a link with spare capacity
	// the window grows with each round trip. On a full link, entries queue for queueTime and the time that minWindow takes: together
	// half a second at 2 Mbit/s, well below the 1.25 s after which a node that lacks a restriction gets no lease.
	minWindow = 64 << 10
	queueTime = 250 * time.Millisecond
	// longestRoundTrip keeps a queue in the network, which lengthens the measured round trip, from enlarging the window further.
	longestRoundTrip = 500 * time.Millisecond
	// stallTime is how long, beyond two round trips, a follower may make no progress and still hold writers back. It outlasts a
	// retransmission, because even a short moment without throttling can admit entries that take a slow link many seconds.
	stallTime = time.Second
	// Writes of up to smallWrite bytes, such as a symmetric key or a wallet's signature, go before larger writes. Even a slow link carries
	// hundreds of them within maxSmallDelay. Both delays are bounded, so that no follower can stop the cluster's writes.
	smallWrite                   = 2 << 10
	maxSmallDelay, maxLargeDelay = 2500 * time.Millisecond, 10 * time.Second
	// maxOwed bounds the unconfirmed entries that are remembered for one follower. That many entries exceed any window that matters.
	maxOwed = 8192
)

// throttle slows bulk writers to the pace of the slowest serving follower in another site. A majority commits without that follower,
// which would then get each restriction too late to keep its lease.
type throttle struct {
	node *Node

	mu       sync.Mutex
	term     uint64
	backlogs map[NodeID]*backlog // in that term
	admitted int                 // bytes of the writes that were admitted and have not finished
	waiting  []*waitingWrite     // in the order of admission
}

type waitingWrite struct {
	size     int
	admitted chan struct{}
}

// backlog is what one follower has yet to confirm. Sizes are bytes of entries' data.
type backlog struct {
	roundTrip      time.Duration
	confirmedIndex uint64
	owed           []owedEntry // committed, and not confirmed
	owedSize       int
	receipts       []receipt // the latest is last
	received       int       // the sum of the receipts
	// credit lets writers use half of the bytes that a follower confirms while its backlog exceeds its window, as after an outage. The
	// follower catches up with the other half, and writers need not wait until it has caught up.
	credit       int
	heard, moved time.Time // when the follower last answered, and when it last confirmed an entry or owed none
}

type owedEntry struct {
	index uint64
	size  int
}

type receipt struct {
	at   time.Time
	size int
}

// Throttle delays a write of the given size while a serving follower in another site has too much to catch up on.
// Within one site, it delays the write until a slot is free. A leader calls it before Propose for writes that can wait,
// never for a restriction, and calls done when the write has ended. The only error is that of ctx.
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

// change runs f under the lock, and then admits the writes that fit. Heartbeats call it often enough to notice a stalled follower.
func (t *throttle) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	for len(t.waiting) > 0 && t.reserve(t.waiting[0].size) {
		close(t.waiting[0].admitted)
		t.waiting = t.waiting[1:]
	}
}

// reserve counts a write as admitted if every follower has room or credit.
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

// isWindowFull reports whether the follower makes progress, and the admitted writes fill its window.
func (b *backlog) isWindowFull(admitted int, now time.Time) bool {
	for len(b.receipts) > 0 && now.Sub(b.receipts[0].at) > b.roundTrip+queueTime {
		b.receipts, b.received = b.receipts[1:], b.received-b.receipts[0].size
	}
	patience := stallTime + 2*b.roundTrip
	stalled := now.Sub(b.heard) > patience || len(b.owed) > 0 && now.Sub(b.moved) > patience
	return !stalled && admitted+b.owedSize >= minWindow+b.received
}
