package cluster

import (
	"slices"
	"time"
)

// Timeouts around disk work grow with the measured fsync latency. None of these timeouts bounds a lease or the wait for a lease.
const (
	// commitFsyncs is the most fsyncs that a commit waits for: two on the leader and two on a follower, each queued behind another write.
	commitFsyncs = 8
	// electionFsyncs covers a vote on the candidate and then on a voter, at seven fsyncs each, with a margin.
	electionFsyncs = 20
	// longestFsync caps the measurement, because a disk that hangs must not make any timeout endless.
	longestFsync = 5 * time.Second
)

// fsyncLatency returns the latency of this node's disk, for use in timeouts. Unlike Fitness, it rises after a single slow probe, because a
// timeout that is too long costs little.
func (p *parts) fsyncLatency() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(p.latency, p.syncs[diskLooks-1]), longestFsync)
}

// fsyncLatencyOf returns the fsync latency that a member last reported. It returns 0 for a member that reports none, as in release 0.4.
func (n *Node) fsyncLatencyOf(id NodeID) time.Duration {
	if id == n.cfg.ID {
		return n.parts.fsyncLatency()
	}
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	if p := n.links.peers[id]; p != nil {
		return min(max(p.report.Fsync, 0), longestFsync)
	}
	return 0
}

// quorumFsync returns the fsync latency of the slowest disk that a majority needs, among the voters that answer probes. lost is
// the number of fastest voters to treat as gone. A slow minority therefore does not lengthen the timeouts of the other nodes.
func (n *Node) quorumFsync(lost int) time.Duration {
	voters, reports := n.Voters(), n.freshReports()
	var all []time.Duration
	for _, id := range voters {
		if _, answers := reports[id]; answers || id == n.cfg.ID {
			all = append(all, n.fsyncLatencyOf(id))
		}
	}
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return all[min(len(voters)/2+lost, len(all)-1)]
}

// CommitTime is how long the disks of the leader and a majority may now take for a commit. Add it to any timeout around
// a write.
func (n *Node) CommitTime() time.Duration {
	leader, _ := n.Leader()
	return commitFsyncs * max(n.fsyncLatencyOf(leader), n.quorumFsync(0))
}

// raftDiskTime is how long a member's disk may delay its answer to one of raft's messages.
func (n *Node) raftDiskTime(id NodeID) time.Duration {
	base := n.timers().Election
	return lengthenElectionTimeout(base, n.refreshElection().failed, n.fsyncLatencyOf(id)) - base
}
