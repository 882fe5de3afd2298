package cluster

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// teller tells followers what is committed. A follower that waits for it is told at once; so are all when a restriction waits for them. Otherwise they are told after
// Timers.Commit. Raft itself tells them with the next entries or, if there are none, only from time to time: doing that often would be most of what a cluster at
// rest costs. The teller sends one small message, writes nothing, and says nothing that raft has said already.
// For a distant follower it only wakes the pipeline.
type teller struct {
	node      *Node
	mu        sync.Mutex
	term      uint64
	followers map[NodeID]*follower // in that term
	all       sync.WaitGroup
	pipelines sync.Map // NodeID → the channel that wakes the follower's pipeline
}

// follower is what a leader knows of one: indexes of the log.
type follower struct {
	has   uint64    // its last entry that it has confirmed
	told  uint64    // up to where it knows that entries are committed
	wants uint64    // up to where somebody waits there
	busy  bool      // a message is under way
	heard time.Time // when it last accepted a message
}

func newTeller(n *Node) *teller { return &teller{node: n, followers: make(map[NodeID]*follower)} }

// of is called with the lock held.
func (t *teller) of(id NodeID) *follower {
	f := t.followers[id]
	if f == nil {
		f = new(follower)
		t.followers[id] = f
	}
	return f
}

// tell is for a node that waits for what is committed now. It returns at once.
func (t *teller) tell(to NodeID) {
	// A pipeline keeps the order of messages, so the commit can follow the entries without waiting for the follower's answer.
	if wake, _ := t.pipelines.Load(to); wake != nil {
		poke(wake.(chan struct{}))
		return
	}
	r, err := t.node.running()
	if err != nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.of(to)
	f.wants = max(f.wants, r.CommitIndex())
	t.tellNow(to, f)
}

// tellAll tells every follower, if this node leads.
func (t *teller) tellAll() {
	if t.node.tenure.Load() == nil {
		return
	}
	for _, s := range t.node.servers() {
		if s.ID != t.node.self {
			t.tell(nodeOf(s.ID))
		}
	}
}

// loop tells every follower what this node has applied.
func (t *teller) loop(ctx context.Context) error {
	for {
		applied, leads := t.node.applied.Wait(), t.node.leadership.Wait()
		t.tellAll()
		select {
		case <-applied:
		case <-leads:
		case <-ctx.Done():
			return nil
		}
		if !pause(ctx, t.node.timers().Commit) { // entries that follow say it too
			return nil
		}
	}
}

// confirmed is told of each message of raft that a follower has taken.
func (t *teller) confirmed(by NodeID, q *raft.AppendEntriesRequest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.Term < t.term {
		return
	}
	if q.Term > t.term {
		t.term = q.Term
		clear(t.followers)
	}
	f, last := t.of(by), lastOf(q)
	f.has, f.told, f.heard = max(f.has, last), max(f.told, min(last, q.LeaderCommitIndex)), time.Now()
	t.tellNow(by, f)
}

// upToDate reports whether a follower has confirmed the log of a term up to last, and has answered within the heartbeat timeout.
func (t *teller) upToDate(id NodeID, term, last uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	f := t.of(id)
	return t.term == term && f.has >= last && time.Since(f.heard) < t.node.timers().Heartbeat
}

// tellNow sends a message if there is something to say that the follower can take, and none under way: what is committed meanwhile goes with
// the next. It is called with the lock held.
func (t *teller) tellNow(to NodeID, f *follower) {
	if f.busy || f.wants <= f.told || f.wants > f.has {
		return
	}
	f.busy = true
	index := f.wants
	t.all.Go(func() {
		t.sayCommitted(to, index)
		t.mu.Lock()
		defer t.mu.Unlock()
		f.busy, f.told = false, max(f.told, index) // or it failed, and raft will tell
		t.tellNow(to, f)
	})
}

// sayCommitted sends raft's own message, without entries. It is true whenever it arrives: this node had the entry committed as the leader of the
// entry's term, so whoever has that entry has all before it, and all are committed.
func (t *teller) sayCommitted(to NodeID, index uint64) {
	table, transport, server := t.node.tenure.Load(), t.node.wire.Load(), find(t.node.servers(), to)
	var last raft.Log
	if table == nil || server.ID == "" || t.node.logs.GetLog(index, &last) != nil || last.Term != table.Term() {
		return
	}
	_ = transport.AppendEntries(server.ID, "", &raft.AppendEntriesRequest{
		RPCHeader: t.node.rpcHeader(),
		Term:      last.Term, PrevLogEntry: index, PrevLogTerm: last.Term, LeaderCommitIndex: index,
	}, new(raft.AppendEntriesResponse))
}
