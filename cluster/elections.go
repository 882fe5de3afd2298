package cluster

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// longestElection caps the election timeout. Each failed election doubles that timeout, and maxFailedElections caps their count.
	longestElection, maxFailedElections = time.Minute, 7
	// forgetFailureAfter is how long a leader must last for one failed election to be forgotten.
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
	calmSince       time.Time // the start of the present period with a leader; it restarts when a failure is forgotten
}

// observe records the node's term, and whether the node knows that term's leader.
func (e *election) observe(term uint64, led bool, now time.Time) {
	if term > e.term {
		if e.open {
			e.failed = min(e.failed+1, maxFailedElections)
		}
		e.open = e.term != 0 // the term in which a process starts is no election
		e.term, e.entered, e.calmSince = term, now, now
	}
	if !led {
		e.calmSince = now
		return
	}
	// A quick success shows that slowness did not cause the failures. They are dropped, so that they do not add up on a poor network.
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

// refreshElection updates the node's election record, and returns it. A term counts from when the node begins to write it to disk.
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

// lengthenElectionTimeout returns the election timeout that allows for the given number of failed elections and for the given fsync
// latency.
func lengthenElectionTimeout(base time.Duration, failed int, fsync time.Duration) time.Duration {
	return max(base, min(max(base<<failed, electionFsyncs*fsync), longestElection))
}

// electionTimeout returns the timeout for raft's next election. Raft reads the timeout at the moment when it gives up on a leader or an
// election. The result therefore assumes that the leader is lost, and that an open election fails.
func (n *Node) electionTimeout() time.Duration {
	e, lost := n.refreshElection(), 0
	if e.open {
		e.failed++
	}
	if time.Since(e.leaderLastKnown) < n.silenceLimit() { // later, the probes show which voters are left
		lost = 1
	}
	return lengthenElectionTimeout(n.timers().Election, e.failed, max(n.parts.fsyncLatency(), n.quorumFsync(lost)))
}

// electionTimer tracks raft's election timer, which keeps the timeout that it was started with. Without a restart of that timer, healthy
// nodes could wait up to two minutes after a split vote, because of a slow disk that they no longer need.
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

// disturbsElection reports whether a request is a pre-vote that would cut a slow election short. While the votes are being written, the
// voters' own timers run out, and raft would let each voter split the vote or start another term. The candidate itself may start again
// once, because it may not have known how slow the disks are.
func (t *raftTransport) disturbsElection(rpc raft.RPC) bool {
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		t.candidate = string(q.ID)
	case *raft.RequestPreVoteRequest:
		n := t.node
		e, base := n.refreshElection(), n.timers().Election
		limit := lengthenElectionTimeout(base, e.failed, max(n.parts.fsyncLatency(), n.quorumFsync(0)))
		again := e.failed == 0 && q.Term > e.term && string(q.ID) == t.candidate
		return e.open && limit > base && time.Since(e.entered) < limit && !again
	}
	return false
}

// waitToRepeatPreVote pauses for the usual election timeout, and reports whether a pre-vote that was not granted should be
// repeated. A pre-vote writes nothing, so it need not wait for a lengthened timeout.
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
