package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// transferPoll is how often a leadership transfer checks its progress. The interval is short because the leader refuses writes during a
// transfer.
const transferPoll = 2 * time.Millisecond

var (
	errNoSuccessor  = errors.New("no other voter that answers has the whole log")
	errNotTakenOver = errors.New("the successor did not take over in time")
	errNotFollowing = errors.New("the successor does not follow the caller in that term")
)

// transfer is the state of a leadership transfer from this node. This package does not use raft's own transfer, because of a bug in raft
// v1.7.3 (hashicorp/raft#696). There, a second attempt to transfer to an unresponsive follower can block a goroutine permanently. The node
// then refuses all writes whenever it is the leader.
type transfer struct {
	active atomic.Bool  // true during a transfer, when new writes are refused so that the successor can catch up
	writes atomic.Int64 // the number of writes that raft has not answered yet
}

// transferTo hands the leadership to the named voter, or to any voter if the name is empty. It returns nil once this node has stopped
// leading. It first waits for a successor to have the whole log, and then for that successor to take over. Each wait lasts at most an
// election timeout, plus the time that the disks need.
func (n *Node) transferTo(ctx context.Context, to NodeID) error {
	r, err := n.running()
	if err != nil {
		return err
	}
	term, limit := r.CurrentTerm(), n.timers().Election+2*n.CommitTime()
	if n.deposed(term) || !n.transfer.active.CompareAndSwap(false, true) {
		return ErrNotLeader
	}
	defer n.transfer.active.Store(false)

	var successor raft.Server
	for began := time.Now(); successor.ID == ""; {
		// Let writes in progress finish before choosing a successor, because they may still extend the log. Wait for only half of the time
		// limit, because a stuck state machine never finishes them, and must not prevent the transfer.
		if n.transfer.writes.Load() == 0 || time.Since(began) > limit/2 {
			successor = n.chooseSuccessor(to, term, r.LastIndex())
		}
		switch {
		case n.deposed(term):
			return nil
		case successor.ID == "" && (time.Since(began) > limit || !pause(ctx, transferPoll)):
			return errors.Join(errNoSuccessor, ctx.Err())
		}
	}

	ctx, cancel := context.WithTimeoutCause(ctx, limit, errNotTakenOver)
	defer cancel()
	refused := make(chan error, 1)
	n.teller.all.Go(func() {
		if err := n.askToTakeOver(ctx, successor, term); err != nil && ctx.Err() == nil {
			refused <- err
		}
	})
	for !n.deposed(term) {
		select {
		case err := <-refused:
			return fmt.Errorf("asking %s to take over: %w", nodeOf(successor.ID), err)
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(transferPoll):
		}
	}
	return nil
}

// askToTakeOver asks the successor to start an election. It sends the request on the connection used for probes, which is already open and
// never busy. Raft's transport would have to dial if its connections are in use, as they usually are between sites, and a leader with a
// failing HSM device cannot complete a handshake. Raft's transport is used only as a fallback: if the successor does not answer probes, or
// runs release 0.5 or earlier, which lacks this call.
func (n *Node) askToTakeOver(ctx context.Context, successor raft.Server, term uint64) error {
	id := nodeOf(successor.ID)
	if _, answers := n.freshReports()[id]; answers {
		_, err := ask[nothing](ctx, n, n.links.probes, id, methodTakeOver, term)
		if !errors.Is(err, ErrUnreachable) || ctx.Err() != nil {
			return err
		}
	}
	request := &raft.TimeoutNowRequest{RPCHeader: n.rpcHeader()}
	return n.transport.Load().TimeoutNow(successor.ID, successor.Address, request, new(raft.TimeoutNowResponse))
}

// takeOver handles a leader's request that this node start an election. It accepts the request only from the current leader in the current
// term. The check is needed because nodes that have only just joined (guests) can also make this call, and because a request may arrive
// late.
func (s *peerServer) takeOver(ctx context.Context, term *uint64) (*answer[nothing], error) {
	n := s.node
	if leader, _ := n.Leader(); leader != caller(ctx) || !n.follows(*term) {
		return answered(ctx, nothing{}, errNotFollowing)
	}
	if n.behind.Load() {
		return answered(ctx, nothing{}, ErrBehind)
	}
	n.campaign(ctx)
	return answered(ctx, nothing{}, ctx.Err())
}

// chooseSuccessor picks the voter to transfer leadership to, or returns the zero value if none qualifies. A voter qualifies if it has
// answered recently and has the log up to index last. If a name is given, only that voter is considered. The fittest voter is preferred.
// Among equally fit voters, the next one after this node in raft's configuration is chosen, so that two nodes do not pass the leadership
// back and forth forever.
func (n *Node) chooseSuccessor(name NodeID, term, last uint64) raft.Server {
	servers := n.servers()
	after := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == n.self }) + 1
	servers, fitness := slices.Concat(servers[after:], servers[:after]), n.MemberFitness()
	slices.SortStableFunc(servers, func(a, b raft.Server) int { return fitness[nodeOf(a.ID)].compare(fitness[nodeOf(b.ID)]) })
	for _, s := range servers {
		id := nodeOf(s.ID)
		if s.Suffrage == raft.Voter && s.ID != n.self && (name == "" || name == id) && n.teller.upToDate(id, term, last) {
			return s
		}
	}
	return raft.Server{}
}
