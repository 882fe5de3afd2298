package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/store"
)

// These tests stage the bugs of hashicorp/raft v1.7.3 that DESIGN.md lists.

// TestATermHasOneLeader: a vote for term T is delayed, and a heartbeat from the leader of T+1 overtakes it. The vote must not make the
// candidate a second leader of T+1. scripts/planted.sh relies on this test.
func TestATermHasOneLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		// A lengthened election timeout is reset when a leader appears, which wakes raft's main loop before the vote arrives, and
		// hides the bug. A timeout of a minute is never lengthened.
		w.tune = func(c *cluster.Config) {
			c.Timers = cluster.LAN()
			c.Timers.Election = time.Minute
		}
		w.form(3)
		w.kill("n2")
		w.kill("n1")
		candidate, voter, winner := w.nodes["n3"], w.puppet("n1"), w.puppet("n2")
		defer voter.stop()
		defer winner.stop()
		_, err := winner.append(candidate, raft.AppendEntriesRequest{}) // opens the connection, so that the heartbeat takes no time
		must(t, err)

		vote, asked := voter.voteRequest()
		synctest.Wait() // raft's main loop now waits for votes
		answer, err := winner.append(candidate, raft.AppendEntriesRequest{Term: asked.Term + 1})
		if err != nil || !answer.Success || candidate.Term() != asked.Term+1 {
			t.Fatalf("the heartbeat: %+v, %v", answer, err)
		}
		vote.Respond(&raft.RequestVoteResponse{Term: asked.Term, Granted: true}, nil)
		synctest.Wait()
		if candidate.IsLeader() {
			t.Errorf("two leaders in term %d: n3 counted a vote of term %d", candidate.Term(), asked.Term)
		}
	})
}

// slowLogs is a log store whose writes take time.
type slowLogs struct {
	raft.LogStore
	delay *atomic.Int64
}

func (s slowLogs) StoreLogs(l []*raft.Log) error {
	time.Sleep(time.Duration(s.delay.Load()))
	return s.LogStore.StoreLogs(l)
}

// TestSlowFollowersKeepTheirLeader: heartbeats must not wait behind a follower's disk, or the leader would step down.
func TestSlowFollowersKeepTheirLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		var delay atomic.Int64
		w.tune = func(c *cluster.Config) {
			if c.ID != "n1" {
				c.Storage = &cluster.Storage{Logs: slowLogs{c.Storage.Logs, &delay}, Stable: c.Storage.Stable, Snapshots: c.Storage.Snapshots}
			}
		}
		leader := w.form(3)
		term := leader.Term()
		delay.Store(int64(2 * time.Second))
		for i := range 5 {
			w.propose(leader, fmt.Sprint("set ", i))
		}
		delay.Store(0)
		w.never(5*time.Second, "an election", func() bool { return !leader.IsLeader() || leader.Term() != term })
	})
}

// TestASnapshotReplacesAConflictingLog: a former leader has entries that were never committed, and gets a snapshot that ends before, at
// or after the last of them. It must go on from that snapshot, and keep none of those entries: as a leader it would send them to others.
func TestASnapshotReplacesAConflictingLog(t *testing.T) {
	for _, uncommitted := range []int{1, 3, 30} {
		t.Run(fmt.Sprint(uncommitted), func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				d := w.sealed()
				former := w.form(3)
				term, common := former.Term(), former.reg.applied()
				w.net.Isolate("n1", "n2", "n3")
				var lost sync.WaitGroup
				for range uncommitted {
					lost.Go(func() { _, _, _ = former.Propose(t.Context(), []byte("set lost")) })
				}
				lost.Wait()
				w.kill(former.id)
				through := w.propose(w.leader("n2", "n3"), "set destroyed")
				for _, id := range []cluster.NodeID{"n2", "n3"} {
					w.erase(w.nodes[id], through)
					w.kill(id) // or it would still hold a message from before the erasure
					w.start(id)
				}
				var snapshots atomic.Int64
				d.at(func(id cluster.NodeID, what string) error {
					if id == "n1" && what == "create a snapshot" && snapshots.Add(1) > 1 {
						return errors.New("a second snapshot")
					}
					return nil
				})
				former = w.start(former.id)
				w.allGoOn()
				if snapshots.Load() != 1 || former.Trouble() != nil {
					t.Errorf("%d snapshots; trouble: %v", snapshots.Load(), former.Trouble())
				}
				for i := common + 1; i <= common+uint64(uncommitted); i++ {
					var l raft.Log
					if former.storage.Logs.GetLog(i, &l) == nil && l.Term == term {
						t.Errorf("entry %d was never committed, and is still in the log", i)
					}
				}
				w.stop(former.id)
				w.start(former.id)
				w.allGoOn()
			})
		})
	}
}

// TestFailedTransfersLeaveALeaderThatWrites: raft's own transfer blocks all writes from the second attempt at an unreachable follower.
func TestFailedTransfersLeaveALeaderThatWrites(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		w.kill("n3")
		for i := range 3 {
			w.propose(leader, fmt.Sprint("set ", i))
			if err := leader.TransferTo(t.Context(), "n3"); err == nil {
				t.Fatal("a dead node took over")
			}
			time.Sleep(time.Second)
		}
		w.propose(leader, "set after")
	})
}

// TestStepDownPassesOverADeadVoter, although that voter has the whole log.
func TestStepDownPassesOverADeadVoter(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		w.kill("n2")
		time.Sleep(time.Second)
		must(t, leader.StepDown(t.Context()))
		synctest.Wait()
		if !w.nodes["n3"].IsLeader() {
			t.Error("n3 does not lead")
		}
	})
}

// TestStepDownUnderLoadLosesNoAnswer: writes that were under way are committed, and later ones are refused.
func TestStepDownUnderLoadLosesNoAnswer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		leader := w.form(3)
		w.net.SetLatency(2 * time.Millisecond)
		var writers sync.WaitGroup
		for range 8 {
			time.Sleep(time.Millisecond)
			writers.Go(func() {
				var err error
				for err == nil {
					_, _, err = leader.Propose(t.Context(), []byte("set x"))
				}
				if !errors.Is(err, cluster.ErrNotLeader) {
					t.Error(err)
				}
			})
		}
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		must(t, leader.StepDown(ctx))
		writers.Wait()
	})
}

// TestAHalfWrittenVoteElectsNobody: a node crashed between writing the term of a vote and its candidate. The candidate of its previous
// vote must not get that vote without a comparison of their logs.
func TestAHalfWrittenVoteElectsNobody(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		term := w.form(3).Term() + 1
		for _, id := range []cluster.NodeID{"n3", "n2", "n1"} {
			w.kill(id)
		}
		outdated, s := w.puppet("n1"), w.nodes["n3"].storage
		defer outdated.stop()
		files := store.New(s.Logs, s.Stable, store.Checksum{}, nil, store.NewFault(nil))
		must(t, files.Set([]byte("LastVoteCand"), outdated.header.Addr))
		must(t, files.SetUint64(store.KeyCurrentTerm, term))
		must(t, files.SetUint64([]byte("LastVoteTerm"), term))
		voter := w.start("n3")
		var answer raft.RequestVoteResponse
		request := &raft.RequestVoteRequest{RPCHeader: outdated.header, Term: term, LastLogIndex: 1, LastLogTerm: 1}
		must(t, outdated.RequestVote("", raft.ServerAddress(voter.Addr()), request, &answer))
		if answer.Granted {
			t.Error("a candidate that lacks committed entries got the vote")
		}
	})
}

// TestAFollowerCommitsOnlyWhatWasCompared: raft commits up to the end of the follower's log, also beyond the entries of the request.
func TestAFollowerCommitsOnlyWhatWasCompared(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		term := w.form(3).Term()
		w.kill("n2")
		w.kill("n1")
		follower, first, second := w.nodes["n3"], w.puppet("n1"), w.puppet("n2")
		defer first.stop()
		defer second.stop()
		last := follower.reg.applied()
		lost := []*raft.Log{{Index: last + 1, Term: term, Data: []byte("set lost")}}
		for i, q := range []raft.AppendEntriesRequest{
			{Term: term, PrevLogEntry: last, PrevLogTerm: term, Entries: lost},
			{Term: term + 1, PrevLogEntry: last, PrevLogTerm: term, LeaderCommitIndex: last + 1},
		} {
			if answer, err := []*puppet{first, second}[i].append(follower, q); err != nil || !answer.Success {
				t.Fatalf("request %d: %+v, %v", i, answer, err)
			}
		}
		synctest.Wait()
		if follower.reg.applied() != last {
			t.Error("the follower applied an entry that the second leader does not have")
		}
	})
}
