package cluster

import (
	"slices"
	"time"
)

// Timeouts that cover disk writes grow with the measured fsync latency. Neither the length of a lease nor the wait for a lease depends on
// these timeouts.
const (
	// commitFsyncs is the largest number of fsyncs that a commit waits for. A commit needs two fsyncs on the leader and two on a follower,
	// and each may be queued behind another write.
	commitFsyncs = 8
	// electionFsyncs is the number of fsyncs that an election timeout must allow for. Recording a vote takes seven fsyncs on the candidate
	// and then seven on a voter. The rest is a margin.
	electionFsyncs = 20
	// longestFsync caps the measurement, because a disk that hangs must not make any timeout endless.
	longestFsync = 5 * time.Second
)

// fsyncLatency returns the fsync latency of this node's disk, for use in timeouts. Unlike Fitness.DiskLatency, it rises after a single slow
// probe, because a timeout that is too long costs little.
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

// quorumFsyncLatency estimates how long a majority of the voters needs for an fsync. It sorts the voters that answer probes by fsync
// latency, and returns the latency of the voter that completes a majority. A minority with slow disks therefore does not lengthen the other
// nodes' timeouts. The argument lost is the number of voters to assume failed, starting with the fastest.
func (n *Node) quorumFsyncLatency(lost int) time.Duration {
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

// CommitTime returns how long a commit may currently have to wait for disks, both on the leader and on a majority of the voters. Add it to
// any timeout that covers a write.
func (n *Node) CommitTime() time.Duration {
	leader, _ := n.Leader()
	return commitFsyncs * max(n.fsyncLatencyOf(leader), n.quorumFsyncLatency(0))
}

// raftDiskTime is how long a member's disk may delay its answer to one of raft's messages.
func (n *Node) raftDiskTime(id NodeID) time.Duration {
	base := n.timers().Election
	return lengthenElectionTimeout(base, n.refreshElection().failed, n.fsyncLatencyOf(id)) - base
}
