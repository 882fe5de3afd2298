package cluster

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

var errNoHeartbeat = errors.New("the follower has not answered within the heartbeat timeout")

// heartbeats gives a leader across sites more time than raft's LeaderLeaseTimeout, which is fixed when raft starts and is about one round
// trip there. It sends raft's heartbeats in the background, and reports success while the follower has answered within Timers.Heartbeat.
// A new leader gets the same help while it opens connections, and while a follower's disk may still be busy with the election.
//
// Raft uses these answers only to decide when to step down, and for VerifyLeader. Commits, leases and ReadIndex do not depend on them.
type heartbeats struct {
	*raftTransport
	timers  func() Timers
	sending sync.WaitGroup

	mu       sync.Mutex
	term     uint64
	contacts map[raft.ServerID]*contact // in that term
}

type contact struct {
	began    time.Time // when the term's first message was sent
	answered time.Time // when the follower last answered; equal to began until it does
	busy     bool      // a heartbeat is under way
}

// AppendEntries implements raft.Transport.
func (h *heartbeats) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	timers, c := h.timers(), h.contactFor(id, q.Term)
	settling := heartbeat(q) && time.Since(c.began) < h.node.raftDiskTime(nodeOf(id))
	// Each end of a new connection may wait one Heartbeat for a silent member to vouch for the other end: see inquire. A link that is too
	// long for the timers gets no such help, which would only make leases and alerts flap.
	connecting := time.Since(c.began) < 2*timers.Heartbeat && h.node.links.roundTrip(nodeOf(id)) <= Distant
	if background := timers.acrossSites() || settling || connecting; !heartbeat(q) || !background {
		return h.noteAnswer(c, h.raftTransport.AppendEntries(id, addr, q, r))
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !c.busy {
		c.busy = true
		request := *q
		h.sending.Go(func() { h.sendHeartbeat(id, addr, &request, c) })
	}
	if time.Since(c.answered) > timers.Heartbeat && !settling {
		return errNoHeartbeat
	}
	*r = raft.AppendEntriesResponse{Term: q.Term, Success: true}
	return nil
}

func (h *heartbeats) sendHeartbeat(id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, c *contact) {
	_ = h.noteAnswer(c, h.raftTransport.AppendEntries(id, addr, q, new(raft.AppendEntriesResponse))) // a failure is a missing answer
	h.mu.Lock()
	defer h.mu.Unlock()
	c.busy = false
}

func (h *heartbeats) contactFor(id raft.ServerID, term uint64) *contact {
	h.mu.Lock()
	defer h.mu.Unlock()
	if term > h.term {
		h.term, h.contacts = term, make(map[raft.ServerID]*contact)
	}
	if h.contacts[id] == nil {
		h.contacts[id] = &contact{began: time.Now(), answered: time.Now()}
	}
	return h.contacts[id]
}

// noteAnswer records the time of the follower's answer if err is nil. It returns err.
func (h *heartbeats) noteAnswer(c *contact, err error) error {
	if err == nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		c.answered = time.Now()
	}
	return err
}
