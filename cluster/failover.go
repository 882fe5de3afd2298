package cluster

import (
	"cmp"
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// prepareEvery is how often a follower opens, in advance, the connections that it would need in an election.
const prepareEvery = 10 * time.Second

// failover speeds up the replacement of a lost leader in a cluster that spans several sites. In plain raft, each follower notices the loss
// separately, after one to three heartbeat timeouts, and a split vote costs another election timeout. The probes between members show at
// once that no member reaches the leader, and which voter has the longest log. That voter starts an election, as if the leader had
// transferred leadership to it.
//
// Starting an election at any moment is safe in Raft. If this mechanism fails, raft's own timers still start an election.
type failover struct {
	node   *Node
	leader NodeID // the last leader that this node followed
	// term is the term of the last leader that this node followed. It is set to 0 once this node has started an election to replace that
	// leader, so that it tries only once.
	term     uint64
	prepared time.Time // when openConnections last ran
}

func (f *failover) loop(ctx context.Context) error {
	for n := f.node; pause(ctx, n.probeInterval()/2); {
		switch quiet, silence := f.leaderQuietFor(), n.silenceLimit(); {
		case quiet > 0 && quiet < silence/2 && time.Since(f.prepared) > prepareEvery:
			f.prepared = time.Now()
			f.openConnections(ctx)
		case quiet > silence && f.term == n.Term() && f.isBestCandidate(silence):
			f.term = 0
			n.log.Warn("no member reaches the leader, and this node stands for election", "leader", string(f.leader), "silent_for", quiet)
			n.campaign(ctx)
		}
	}
	return nil
}

// campaign makes this follower start an election immediately, without a pre-vote. It does nothing if ctx ends before raft accepts the
// request.
func (n *Node) campaign(ctx context.Context) {
	request := &raft.TimeoutNowRequest{RPCHeader: n.rpcHeader()}
	select {
	case n.transport.Load().heard <- raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}:
	case <-ctx.Done():
	}
}

// leaderQuietFor returns how long this node has heard nothing from the leader's machine. It returns 0 if there is no leader to replace.
func (f *failover) leaderQuietFor() time.Duration {
	n := f.node
	// Read the term before the leader. Otherwise an old leader could be recorded together with a newer term.
	term := n.Term()
	if leader, known := n.Leader(); known {
		f.leader, f.term = leader, term
	}
	r, err := n.running()
	link := n.links.peer(f.leader)
	if err != nil || link == nil || !n.UsesWANTimers() {
		return 0
	}
	return min(link.quietFor(), time.Since(*link.lastProbeReceived.Load()), n.transport.Load().silent(r))
}

// openConnections opens the connections that an election and the first write after it need. Opening a connection during the election would
// cost two or three round trips, in which another voter's timer could split the vote.
func (f *failover) openConnections(ctx context.Context) {
	n := f.node
	own, err := standingOf(n)
	if err != nil {
		return
	}
	// Calls on raft's connections cannot be cancelled by a context. Shutdown closes those connections, and then waits for the goroutines in
	// this group.
	preparing := &n.teller.all
	for _, s := range n.servers() {
		if s.Suffrage != raft.Voter || s.ID == n.self || nodeOf(s.ID) == f.leader || n.links.isUnreachable(nodeOf(s.ID)) {
			continue
		}
		for _, p := range []*pool{n.control, n.bulk} {
			// The call is made only to open the connection, so its result is ignored.
			preparing.Go(func() { _, _ = ask[uint64](ctx, n, p, nodeOf(s.ID), methodEcho, nothing{}) })
		}
		if !own.Votes {
			continue
		}
		for range 3 { // raft needs three connections: for entries, for heartbeats and for the pipeline
			// This request has term 0, so the receiver ignores it. The connection stays open for later use.
			preparing.Go(func() {
				_ = n.wire.Load().AppendEntries(s.ID, s.Address, &raft.AppendEntriesRequest{RPCHeader: n.rpcHeader()}, new(raft.AppendEntriesResponse))
			})
		}
	}
}

// isBestCandidate reports whether this node should start an election to replace the leader. It considers only the members that answer its
// probes, and requires three things. None of those members reaches the leader or knows a later term. The voters among them form a majority
// together with this node. None of those voters is a better candidate than this node.
func (f *failover) isBestCandidate(silence time.Duration) bool {
	n := f.node
	standing, err := standingOf(n)
	if err != nil || !standing.Votes || n.mustNotCampaign() {
		return false
	}
	own, voters, votes := linkReport{Term: n.Term(), Standing: standing, Rank: n.handover.rank()}, len(n.Voters()), 1
	own.Fitness = n.Fitness()
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	for id, p := range n.links.peers {
		if !p.hasFreshReport(silence) {
			continue
		}
		_, reaches := p.report.Hears[f.leader]
		// A node that has answered with an error does not say which members it reaches, so it may still reach the leader.
		if reaches || p.report.Distance == unreported || p.report.Term > own.Term {
			return false
		}
		if !p.report.Standing.Votes {
			continue
		}
		if votes++; cmp.Or(p.report.compare(own), cmp.Compare(n.cfg.ID, id)) > 0 {
			return false
		}
	}
	return votes > voters/2
}

// compare returns a positive number if the node that sent r is a better candidate for leader than the node that sent other. As in a raft
// vote, the more up-to-date log wins. Fitness and then rank break a tie.
func (r linkReport) compare(other linkReport) int {
	a, b := r.Standing.Last, other.Standing.Last
	return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index),
		other.Fitness.compare(r.Fitness), cmp.Compare(r.Rank, other.Rank))
}

// rpcHeader returns the header that identifies this node in a raft message.
func (n *Node) rpcHeader() raft.RPCHeader {
	wire := n.wire.Load()
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.self), Addr: wire.EncodePeer(n.self, wire.LocalAddr())}
}

// mustNotCampaign reports whether this node must not ask for votes now.
func (n *Node) mustNotCampaign() bool {
	return n.behind.Load() || n.Leases.unheard.abstains() || n.disk.stuck() != nil || n.links.sidelined.Load()
}
