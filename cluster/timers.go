package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// Timers holds raft's timeouts. A node chooses between LAN() and WAN() from the measured round trips, unless Config.Timers is set.
type Timers struct {
	// Heartbeat is how long a follower waits to hear from the leader before it asks for votes.
	Heartbeat time.Duration
	// Election is how long a candidate waits for a result before it asks for votes again. It must be at least Heartbeat.
	Election time.Duration
	// LeaderLease is how long a leader may be out of contact with a majority before it steps down. It must be at most Heartbeat.
	LeaderLease time.Duration
	// Commit is how long an idle leader waits before it tells the followers about the latest commit. A follower that is waiting for that
	// commit is told sooner; see tell.go.
	Commit time.Duration
}

// LAN returns the timers for a cluster whose nodes are all in one site.
func LAN() Timers {
	return Timers{
		Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond,
		LeaderLease: 250 * time.Millisecond, Commit: 50 * time.Millisecond,
	}
}

// WAN returns the timers for a cluster that spans sites with round trips of up to 400 ms. Raft sends heartbeats at intervals of up to a
// fifth of Heartbeat. That interval must stay below LeaderLease, including the shorter LeaderLease that raftTimers may substitute.
func WAN() Timers {
	return Timers{
		Heartbeat: 2 * time.Second, Election: 2 * time.Second,
		LeaderLease: 1250 * time.Millisecond, Commit: 100 * time.Millisecond,
	}
}

func (t Timers) isWAN() bool { return t.Heartbeat > LAN().Heartbeat }

// distance is one node's view of how far apart the cluster's nodes are. It comes from the node's configuration or from its measured round
// trips. When nodes disagree, the largest value is used.
type distance uint8

const (
	// unreported means that the node has not answered, or has answered with an error.
	unreported distance = iota
	// near means that all of the node's round trips are consistently short, or that the node is configured with LAN().
	near
	// undecided means that there are too few samples, or that a round trip is only just below Distant. It leaves the lease length
	// unchanged, so that a borderline link does not make the length flap.
	undecided
	// seemsFar means that the first samples of a link show a long round trip. That is enough to switch raft's timers, which are cheap to
	// change, but not the lease length.
	seemsFar
	// far means that a link has a consistently long round trip.
	far
	// setFar means that the node is configured with WAN().
	setFar
)

// distance returns the distance that this node's own setting or measurements give.
func (n *Node) distance() distance {
	switch set := n.cfg.Timers; {
	case set.isWAN():
		return setFar
	case set != Timers{}:
		return near
	}
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	d := near
	for _, p := range n.links.peers {
		switch {
		case p.roundTrip > Distant && p.hasEnoughSamples():
			d = max(d, far)
		case p.roundTrip > Distant:
			d = max(d, seemsFar)
		case p.roundTrip > Distant/2 || !p.hasEnoughSamples():
			d = max(d, undecided)
		}
	}
	return d
}

// largestDistance returns the largest distance that any member has reported, and that member. A member without a report counts as
// undecided.
func (n *Node) largestDistance() (distance, NodeID) {
	largest, by := n.distance(), n.cfg.ID
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	for id, p := range n.links.peers {
		d := p.report.Distance
		if d == unreported {
			d = undecided
		}
		if d > largest || d == largest && id < by {
			largest, by = d, id
		}
	}
	return largest, by
}

// UsesWANTimers reports whether this node currently uses the longer timers that are meant for a cluster that spans several sites.
func (n *Node) UsesWANTimers() bool { return n.timers().isWAN() }

// timers returns the configured timers or, if none are configured, the timers that suit the distance between the nodes. It does not allow
// for slow disks or failed elections; raftTimers does.
func (n *Node) timers() Timers {
	switch {
	case n.cfg.Timers != Timers{}:
		return n.cfg.Timers
	case n.distant.Load():
		return WAN()
	}
	return LAN()
}

// connectTime bounds the wait for a connection to a node.
func (n *Node) connectTime() time.Duration { return min(4*n.timers().Heartbeat, handshakeTimeout) }

// answerTimeout is the timeout for a call that the other node answers immediately, such as a lease grant or a fence. It is less than a
// quarter of the lease length, so that a lost message makes only one renewal fail, and the lease does not expire.
func (n *Node) answerTimeout() time.Duration { return n.eighthOfLease() * 3 / 2 }

// eighthOfLease returns an eighth of the length of a serving lease. It assumes long leases if this node uses the timers for several sites,
// and short leases otherwise.
func (n *Node) eighthOfLease() time.Duration {
	if n.UsesWANTimers() {
		return n.cfg.Lease.Of(lease.Long) / 8
	}
	return n.cfg.Lease.Period()
}

// raftTimers returns the timers that raft must use now.
func (n *Node) raftTimers() Timers {
	t := n.timers()
	if n.cfg.Timers == (Timers{}) {
		// Raft cannot change LeaderLease while it runs, and requires it to be at most Heartbeat. The value must therefore suit the short
		// LAN() timers too. When the cluster spans several sites, heartbeats.go gives the leader the extra time that it needs.
		t.LeaderLease = LAN().Heartbeat
	}
	// Slow disks and failed elections lengthen only the election timeout, because heartbeats do not wait for a disk.
	t.Election = max(t.Election, n.electionTimeout())
	switch {
	case n.behind.Load():
		t.Heartbeat, t.Election = never, never
	case n.IsLeader():
		// On a leader, Heartbeat only determines how often heartbeats are sent. Keep it short, because a follower may still be using the
		// LAN() timers.
		t.Heartbeat = min(t.Heartbeat, max(t.LeaderLease, LAN().Heartbeat))
	}
	return t
}

// adjustTimers chooses the LAN or WAN timers from the distances that the members report, and passes them to raft. It works without a
// leader. It also chooses the WAN timers if the replicated state records long leases, so that a restarted node need not measure the round
// trips first.
func (n *Node) adjustTimers() error {
	n.fitting.Lock()
	defer n.fitting.Unlock()
	extent, _ := n.largestDistance()
	length, _ := n.cfg.LeaseLength()
	distant := extent >= seemsFar || length == lease.Long
	if n.distant.Swap(distant) != distant && n.cfg.Timers == (Timers{}) {
		n.log.Info("raft's timers follow the round trips", "across_sites", distant, "heartbeat", n.timers().Heartbeat)
	}
	r, err := n.running()
	if err != nil {
		return err
	}
	want := n.raftTimers()
	if n.electionTimer.needsRestart(want.Election, n.timers().Election, n.term()) {
		// Raft restarts a running election timer only when Heartbeat decreases. Raise Heartbeat by a nanosecond here, so that the final
		// reload below decreases it again.
		above := want.Heartbeat + time.Nanosecond
		if err := reloadTimers(r, above, max(above, want.Election)); err != nil {
			return err
		}
	}
	return reloadTimers(r, want.Heartbeat, want.Election)
}

func reloadTimers(r *raft.Raft, heartbeat, election time.Duration) error {
	config := r.ReloadableConfig()
	if config.HeartbeatTimeout == heartbeat && config.ElectionTimeout == election {
		return nil
	}
	config.HeartbeatTimeout, config.ElectionTimeout = heartbeat, election
	if err := r.ReloadConfig(config); err != nil {
		return fmt.Errorf("raft's timers: %w", err)
	}
	return nil
}
