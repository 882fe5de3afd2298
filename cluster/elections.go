package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// The election timeout doubles with each failed election. longestElection is the upper limit of the timeout, and maxFailedElections is
	// the most failures that are counted.
	longestElection, maxFailedElections = time.Minute, 7
	// forgetFailureAfter is how long the cluster must keep a leader before the count of failed elections drops by one.
	forgetFailureAfter = 30 * time.Second
)

// election records what a node has seen of its latest term. An election has failed if its term ends without a known leader. A pre-vote
// starts no term, so a node that is cut off counts no failures.
type election struct {
	term            uint64
	open            bool      // no leader of the term is known yet
	entered         time.Time // when the node entered the term
	leaderLastKnown time.Time // when the node last knew a leader
	failed          int
	// calmSince is the time since which the node has known a leader without interruption. It is reset whenever such a stable period lowers
	// the count of failed elections.
	calmSince time.Time
}

// observe records the node's term, and whether the node knows that term's leader.
func (e *election) observe(term uint64, led bool, now time.Time) {
	if term > e.term {
		if e.open {
			e.failed = min(e.failed+1, maxFailedElections)
		}
		e.open = e.term != 0 // the term that a process finds at startup does not count as an election
		e.term, e.entered, e.calmSince = term, now, now
	}
	if !led {
		e.calmSince = now
		return
	}
	// If this election succeeded quickly, the earlier ones did not fail for lack of time. Lower the count of failures, so that the timeout
	// does not keep growing on an unreliable network.
	for e.open && e.failed > 0 && LAN().Election<<e.failed > 4*now.Sub(e.entered) {
		e.failed--
	}
	e.open, e.leaderLastKnown = false, now
	if now.Sub(e.calmSince) >= forgetFailureAfter {
		e.failed, e.calmSince = max(e.failed-1, 0), now
	}
}

type elections struct {
	mu     sync.Mutex
	latest election
}

// refreshElection brings the node's record of the latest election up to date, and returns the record. A new term is taken into account as
// soon as the node starts writing it to disk.
func (n *Node) refreshElection() election {
	n.elections.mu.Lock()
	defer n.elections.mu.Unlock()
	e, term := &n.elections.latest, n.term()
	before := e.failed
	_, led := n.Leader()
	if e.observe(term, led, time.Now()); e.failed > before {
		n.log.Warn("an election has failed, so the next one gets more time", "term", term, "failed", e.failed)
	}
	return *e
}

// lengthenElectionTimeout extends the base election timeout after failed elections or on slow disks. It doubles the timeout for each failed
// election, and leaves time for electionFsyncs fsyncs, up to longestElection.
func lengthenElectionTimeout(base time.Duration, failed int, fsync time.Duration) time.Duration {
	return max(base, min(max(base<<failed, electionFsyncs*fsync), longestElection))
}

// electionTimeout returns the timeout for raft's next election. Raft reads this value only when it gives up on the current leader or the
// current election. The calculation therefore assumes that the leader has been lost, and that any election in progress has failed.
func (n *Node) electionTimeout() time.Duration {
	e, lost := n.refreshElection(), 0
	if e.open {
		e.failed++
	}
	// The probes take a while to notice a lost leader. Until then, assume that one of the voters that seem to answer is gone.
	if time.Since(e.leaderLastKnown) < n.silenceLimit() {
		lost = 1
	}
	return lengthenElectionTimeout(n.timers().Election, e.failed, max(n.parts.fsyncLatency(), n.quorumFsyncLatency(lost)))
}

// electionTimer decides when raft's election timer must be restarted. A running timer keeps the timeout that it was started with, even if a
// shorter timeout is configured later. Without a restart, healthy nodes could wait up to two minutes after a split vote, only because the
// timeout once allowed for a slow disk that they no longer depend on.
type electionTimer struct {
	longest time.Duration // the longest timeout that the timer may be running with
	term    uint64        // the term in which the timer was last restarted
}

// needsRestart records the present timeout, and reports whether the timer must start again with it. The timer restarts when the timeout is
// back at its usual value, and once per term when the timeout has halved. If every decrease restarted the timer, disks of varying speed
// could keep it from ever expiring.
func (t *electionTimer) needsRestart(timeout, usual time.Duration, term uint64) bool {
	t.longest = max(t.longest, timeout)
	returned := timeout == usual && t.longest > usual
	halved := timeout <= t.longest/2 && term > t.term
	if !returned && !halved {
		return false
	}
	t.longest, t.term = timeout, term
	return true
}

// disturbsElection reports whether rpc is a pre-vote request that would interrupt an election on slow disks. While the voters are still
// writing their votes, their own election timers expire, and raft would let each of them split the vote or start another term. There is one
// exception: the current candidate may start over once, because it may not have known how slow the disks are.
func (t *raftTransport) disturbsElection(rpc raft.RPC) bool {
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		t.candidate = string(q.ID)
	case *raft.RequestPreVoteRequest:
		n := t.node
		e, base := n.refreshElection(), n.timers().Election
		limit := lengthenElectionTimeout(base, e.failed, max(n.parts.fsyncLatency(), n.quorumFsyncLatency(0)))
		again := e.failed == 0 && q.Term > e.term && string(q.ID) == t.candidate
		return e.open && limit > base && time.Since(e.entered) < limit && !again
	}
	return false
}

// waitToRepeatPreVote is called after a pre-vote was not granted. If the election timeout has been lengthened, it waits for the normal
// timeout only, and reports whether to send the pre-vote again. A pre-vote writes nothing to disk, so it does not need the longer timeout.
func (t *raftTransport) waitToRepeatPreVote(q *raft.RequestPreVoteRequest) bool {
	n := t.node
	r, err := n.running()
	base := n.timers().Election
	if err != nil || r.ReloadableConfig().ElectionTimeout <= base {
		return false
	}
	select {
	case <-time.After(base):
		return t.preVote.Load() == q && r.State() == raft.Candidate && n.term() < q.Term
	case <-n.stopped:
		return false
	}
}
