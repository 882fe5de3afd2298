package cluster

import (
	"slices"
	"time"
)

// Timeouts around disk work grow with the measured fsyncs. None of them bounds a lease, or the wait for one.
const (
	// commitFsyncs is the most that a commit takes: two on the leader and two on a follower, each behind another write.
	commitFsyncs = 8
	// electionFsyncs covers a vote on the candidate and then on a voter, at seven fsyncs each, with a margin.
	electionFsyncs = 20
	// longestFsync caps the measurement, because a disk that hangs must not make any timeout endless.
	longestFsync = 5 * time.Second
)

// fsync is the latency of this node's disk for timeouts. Unlike Fitness, it follows a single slow look: a timeout that
// is too long costs little.
func (p *parts) fsync() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return min(max(p.latency, p.syncs[diskLooks-1]), longestFsync)
}

// fsyncOf is the latency that a member last reported; 0 if it reports none, like a node of release 0.4.
func (n *Node) fsyncOf(id NodeID) time.Duration {
	if id == n.cfg.ID {
		return n.parts.fsync()
	}
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	if p := n.links.peers[id]; p != nil {
		return min(max(p.report.Fsync, 0), longestFsync)
	}
	return 0
}

// quorumFsync is the latency of the slowest disk that a majority needs, among the voters that answer, and if the given
// number of the fastest are lost. A slow minority thus lengthens no timeout of the others.
func (n *Node) quorumFsync(lost int) time.Duration {
	voters, reports := n.Voters(), n.reports()
	var all []time.Duration
	for _, id := range voters {
		if _, answers := reports[id]; answers || id == n.cfg.ID {
			all = append(all, n.fsyncOf(id))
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
	return commitFsyncs * max(n.fsyncOf(leader), n.quorumFsync(0))
}

// raftDiskTime is how long a member's disk may delay its answer to one of raft's messages.
func (n *Node) raftDiskTime(id NodeID) time.Duration {
	base := n.timers().Election
	return lengthen(base, n.election().failed, n.fsyncOf(id)) - base
}
