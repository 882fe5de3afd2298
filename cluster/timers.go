package cluster

import (
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster/lease"
)

// Timers of raft. A node uses LAN() or WAN(), whichever fits the round trips, unless Config.Timers overrides that.
type Timers struct {
	Heartbeat   time.Duration // a follower that hears nothing for this long asks for votes
	Election    time.Duration // a candidate without a result for this long asks again; ≥ Heartbeat
	LeaderLease time.Duration // a leader without contact to a majority for this long steps down; ≤ Heartbeat
	// Commit is how soon followers learn of a commit that no other entry follows. A follower that waits for it learns sooner (tell.go).
	Commit time.Duration
}

// LAN is for nodes in one site.
func LAN() Timers {
	return Timers{
		Heartbeat: 500 * time.Millisecond, Election: 500 * time.Millisecond,
		LeaderLease: 250 * time.Millisecond, Commit: 50 * time.Millisecond,
	}
}

// WAN is for sites with round trips of up to 400 ms. Raft sends a heartbeat after at most a fifth of Heartbeat. That interval must stay
// below the shortest LeaderLease that these timers can be combined with (see raftTimers).
func WAN() Timers {
	return Timers{
		Heartbeat: 2 * time.Second, Election: 2 * time.Second,
		LeaderLease: 1250 * time.Millisecond, Commit: 100 * time.Millisecond,
	}
}

func (t Timers) acrossSites() bool { return t.Heartbeat > LAN().Heartbeat }

// distance is how far apart the cluster's nodes are, by one node's setting or measurements. When nodes disagree, the larger value wins.
type distance uint8

const (
	unreported distance = iota // the node runs release 0.3, or has not answered
	near                       // all of the node's links are steadily short, or it is set to LAN()
	undecided                  // too few samples, or a round trip just below Distant, which must not make the lease flap
	seemsFar                   // a link is long by its first samples: enough for timers, which are cheap to change
	far                        // a link is steadily long
	setFar                     // the node is set to WAN()
)

// distance returns the distance that this node's own setting or measurements give.
func (n *Node) distance() distance {
	switch set := n.cfg.Timers; {
	case set.acrossSites():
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

// AcrossSites reports whether this node uses the longer timers now.
func (n *Node) AcrossSites() bool { return n.timers().acrossSites() }

// timers returns the timers that fit the distance. Slow disks and failed elections change only raftTimers.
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

// answerTime bounds the wait for an answer that a node gives at once, such as a grant or a fence. It is less than twice
// Node.eighthOfLease, so that a lost message costs one renewal and not the lease.
func (n *Node) answerTime() time.Duration { return n.eighthOfLease() * 3 / 2 }

// eighthOfLease returns an eighth of the lease length that goes with the present timers.
func (n *Node) eighthOfLease() time.Duration {
	if n.AcrossSites() {
		return n.cfg.Lease.Of(lease.Long) / 8
	}
	return n.cfg.Lease.Period()
}

// raftTimers returns the timers that raft must use now.
func (n *Node) raftTimers() Timers {
	t := n.timers()
	if n.cfg.Timers == (Timers{}) {
		// Raft cannot reload LeaderLease, which must not exceed any Heartbeat. Across sites, heartbeats.go makes up the difference.
		t.LeaderLease = LAN().Heartbeat
	}
	t.Election = max(t.Election, n.electionTimeout()) // only Election grows, because heartbeats do not wait for a disk
	switch {
	case n.behind.Load():
		t.Heartbeat, t.Election = never, never
	case n.IsLeader():
		// A leader uses Heartbeat only to space its heartbeats, and a follower may still have the short timers.
		t.Heartbeat = min(t.Heartbeat, max(t.LeaderLease, LAN().Heartbeat))
	}
	return t
}

// fitTimers chooses the timers by what the members report, and gives them to raft. It needs no leader. A long lease in the state counts
// too, so that a restarted node does not have to measure first.
func (n *Node) fitTimers() error {
	n.fitting.Lock()
	defer n.fitting.Unlock()
	extent, _ := n.largestDistance()
	length, _ := n.cfg.LeaseLength()
	distant := extent >= seemsFar || length == lease.Long
	// If the state cannot record a length, the lease stays short. A short lease does not outlast a failover with the longer timers, so they
	// are used only where the short timers cannot work.
	if length == lease.Unrecorded {
		distant = n.links.longestKnownRoundTrip() > remoteRoundTrip
	}
	if n.distant.Swap(distant) != distant && n.cfg.Timers == (Timers{}) {
		n.log.Info("raft's timers follow the round trips", "across_sites", distant, "heartbeat", n.timers().Heartbeat)
	}
	r, err := n.running()
	if err != nil {
		return err
	}
	want := n.raftTimers()
	if n.electionTimer.needsRestart(want.Election, n.timers().Election, n.term()) {
		// Raft restarts a running election timer only when Heartbeat falls.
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
