package cluster

import (
	"context"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// running returns raft between its start and the end of Run.
func (n *Node) running() (*raft.Raft, error) {
	if r := n.raft.Load(); r != nil {
		return r, nil
	}
	return nil, ErrStopped
}

// term is the last that this node has entered; 0: it has entered none. What was noted of it counts while raft is still starting.
func (n *Node) term() uint64 {
	last := n.disk.sealed.Said().Term
	if r := n.raft.Load(); r != nil {
		last = max(last, r.CurrentTerm())
	}
	return last
}

// Leader returns the node that this one believes to lead; false if it knows none. It may be wrong by the time it is used.
func (n *Node) Leader() (NodeID, bool) {
	r, err := n.running()
	if err != nil {
		return "", false
	}
	_, id := r.LeaderWithID()
	if n.behind.Load() && n.transport.Load().silent(r) > n.timers().Heartbeat {
		return "", false // raft itself forgets a leader only when it asks for votes
	}
	return nodeOf(id), id != ""
}

// IsLeader reports whether raft has this node in the leader's state. A leader that was replaced may not know it yet.
func (n *Node) IsLeader() bool {
	r, err := n.running()
	return err == nil && r.State() == raft.Leader
}

// sendsTo reports whether this node leads in a term, and has a server in its configuration.
func (n *Node) sendsTo(term uint64, to raft.ServerID) bool {
	return n.IsLeader() && n.Term() == term && slices.ContainsFunc(n.servers(), func(s raft.Server) bool { return s.ID == to })
}

// Term is raft's current term; 0 when not running.
func (n *Node) Term() uint64 {
	r, err := n.running()
	if err != nil {
		return 0
	}
	return r.CurrentTerm()
}

// Role is "leader", "follower" (votes, also while it asks for votes) or "nonvoter".
func (n *Node) Role() string {
	switch {
	case n.IsLeader():
		return "leader"
	case slices.Contains(n.Voters(), n.cfg.ID):
		return "follower"
	default:
		return "nonvoter"
	}
}

// Voters of raft's latest configuration, sorted.
func (n *Node) Voters() []NodeID {
	var voters []NodeID
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			voters = append(voters, nodeOf(s.ID))
		}
	}
	slices.Sort(voters)
	return voters
}

// servers of raft's latest configuration, committed or not.
func (n *Node) servers() []raft.Server {
	r, err := n.running()
	if err != nil {
		return nil
	}
	future := r.GetConfiguration() // answers at once, from a copy
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// watchLeadership keeps the tenure in step with raft: a lease table exists exactly while this node leads and has applied
// everything that earlier leaders committed.
func (n *Node) watchLeadership(ctx context.Context) error {
	events := make(chan raft.Observation, 16)
	// Not blocking: a lost event is made good by the next tick.
	observer := raft.NewObserver(events, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			return true
		}
		return false
	})
	r, err := n.running()
	if err != nil {
		return err
	}
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	for {
		if err := n.adjustTimers(); err != nil {
			return err
		}
		n.leadership.Broadcast() // callers need not wait for the barrier below to learn who leads
		n.settleTenure(ctx, r)
		n.leadership.Broadcast()
		poke(n.Leases.renewNow)
		if !waitEither(ctx, events, n.cfg.Lease.Period()) {
			return nil
		}
	}
}

// settleTenure makes or drops the lease table.
func (n *Node) settleTenure(ctx context.Context, r *raft.Raft) {
	if r.State() != raft.Leader {
		n.tenure.Store(nil)
		return
	}
	term := r.CurrentTerm()
	if t := n.tenure.Load(); t != nil && t.Term() == term {
		t.SetVoters(names(n.Voters()))
		return
	}
	elected := n.cfg.Clock.Now() // after the election, so waiting from here is never too short
	ctx, cancel := n.duringTerm(ctx, term)
	defer cancel()
	if err := n.Barrier(ctx); err != nil {
		return // the next tick tries again, if this node still leads
	}
	// Terms only grow and a term has one leader, so if both hold now the barrier was of this very term.
	if r.State() != raft.Leader || r.CurrentTerm() != term {
		return
	}
	table := lease.NewTable(n.cfg.Lease, n.cfg.Clock, term, elected, names(n.Voters()))
	table.Confine(n.Term)
	table.Inherit(n.cfg.Floor())
	table.Withhold(n.Leases.withheld)
	table.Incumbents(n.Leases.incumbent)
	table.SetLengths(n.Leases.lengths())
	n.tenure.Store(table)
	n.log.Info("leading", "term", term)
}

// duringTerm returns a context that ends soon after this node stops leading in a term. A barrier has no other limit: a
// new one would only queue behind the same disks.
func (n *Node) duringTerm(ctx context.Context, term uint64) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() {
		defer cancel()
		for pause(ctx, leaderRetry) && !n.deposed(term) {
		}
	})
	return ctx, func() { cancel(); watch.Wait() }
}

func names(ids []NodeID) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = string(id)
	}
	return out
}
