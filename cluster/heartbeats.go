package cluster

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

var errNoHeartbeat = errors.New("the follower has not answered within the heartbeat timeout")

// heartbeats keeps a leader from stepping down only because its followers are far away. A raft leader steps down if a majority has not
// answered within LeaderLeaseTimeout. That timeout is fixed when raft starts, and between sites it is only about one round trip. This
// transport therefore sends heartbeats in the background, and reports success to raft as long as the follower's last answer is no older
// than Timers.Heartbeat. It also does this for a new leader that is still opening connections, or whose follower may still be writing the
// election's results to disk.
//
// Raft uses the answers to heartbeats only to decide when to step down, and for VerifyLeader. Commits, leases and ReadIndex do not depend
// on them.
type heartbeats struct {
	*raftTransport
	timers  func() Timers
	sending sync.WaitGroup

	mu       sync.Mutex
	term     uint64
	contacts map[raft.ServerID]*contact // the leader's contact with each follower during the current term
}

type contact struct {
	began    time.Time // when the term's first message was sent
	answered time.Time // when the follower last answered; until its first answer, when the first message was sent
	busy     bool      // a heartbeat is under way
}

// AppendEntries implements raft.Transport.
func (h *heartbeats) AppendEntries(
	id raft.ServerID, addr raft.ServerAddress, q *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse,
) error {
	timers, c := h.timers(), h.contactFor(id, q.Term)
	settling := heartbeat(q) && time.Since(c.began) < h.node.raftDiskTime(nodeOf(id))
	// Allow a new leader two heartbeat timeouts to connect. Each end of a new connection may ask the other members whether its peer belongs
	// to the cluster (see inquire), and may wait one timeout for a member that is silent. This allowance is not made if the round trip is
	// too long for the current timers, because it would only make leases and alerts flap.
	connecting := time.Since(c.began) < 2*timers.Heartbeat && h.node.links.roundTrip(nodeOf(id)) <= Distant
	if background := timers.isWAN() || settling || connecting; !heartbeat(q) || !background {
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
	// The error can be ignored. A failed heartbeat leaves c.answered unchanged, so it counts as a missing answer.
	_ = h.noteAnswer(c, h.raftTransport.AppendEntries(id, addr, q, new(raft.AppendEntriesResponse)))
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
