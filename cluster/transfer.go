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

// transferPoll is how often a transfer checks what it waits for. Writes are refused meanwhile, so it is short.
const transferPoll = 2 * time.Millisecond

var (
	errNoSuccessor  = errors.New("no other voter that answers has the whole log")
	errNotTakenOver = errors.New("the successor did not take over in time")
	errNotFollowing = errors.New("the successor does not follow the caller in that term")
)

// transfer is the state of this node's leadership transfer, which replaces raft's. In raft v1.7.3, a second attempt at a follower that
// does not answer can block a goroutine permanently, and the node then refuses all writes in every term that it leads (hashicorp/raft#696).
type transfer struct {
	active atomic.Bool  // new writes are refused, so that the successor can catch up
	writes atomic.Int64 // requests that raft has not answered yet
}

// transferTo hands the leadership to a voter, or to any voter if the name is empty. It returns nil once this node has stopped leading.
// Each of its two phases takes at most an election timeout, plus the time that the disks need.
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
		// A write that is under way may still extend the log. The wait for such writes is bounded, because a stuck state machine never
		// answers them, and must not prevent the transfer.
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

// askToTakeOver asks the successor to start an election. It uses the probes' connection, which is open and never busy. Raft's transport
// dials if its connections are in use, as they mostly are across sites, and a leader whose device fails cannot complete a handshake. That
// transport is the fallback for a successor that answers no probes, or whose release lacks the method (0.5 and earlier).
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

// takeOver obeys only the current leader, because guests may also call, and a request may arrive late.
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

// chooseSuccessor returns a voter that has answered recently and has the log up to index last, or the zero value if there is no such voter.
// If a name is given, only that voter is considered. The fittest voter is preferred. Equally fit voters take turns, so that two leaders do
// not hand over to each other without end.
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
