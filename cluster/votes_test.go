package cluster_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
)

// TestDeadConnectionsCostNoElection: raft keeps connections to who was asked before. Those to a node that has restarted since are dead, and a candidate
// that finds one must not take that for an answer.
func TestDeadConnectionsCostNoElection(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.form(3)
		for range 6 { // so that everybody has led
			w.handOver()
		}
		for round := range 5 {
			old := w.leader()
			rest := w.others(old.id)
			w.net.Reset(rest[0], rest[1])
			time.Sleep(time.Second)
			began := time.Now()
			w.net.Isolate(string(old.id), rest...)
			w.within(10*time.Second, "a leader", func() bool {
				return w.nodes[cluster.NodeID(rest[0])].IsLeader() || w.nodes[cluster.NodeID(rest[1])].IsLeader()
			})
			// Each looks once in one to two heartbeat timeouts whether it has heard nothing for one, and the later to miss it gets the other's vote.
			if took := time.Since(began); took > 3*cluster.LAN().Heartbeat+50*time.Millisecond {
				t.Errorf("round %d: an election took %s", round, took)
			}
			w.net.Heal()
			w.within(10*time.Second, "all hold leases", func() bool { return w.leases() == 3 })
			w.handOver()
		}
	})
}

// handOver makes another node lead.
func (w *world) handOver() {
	w.t.Helper()
	old := w.leader()
	if err := old.StepDown(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	w.within(10*time.Second, "another leader", func() bool { return w.leader().id != old.id })
	w.within(10*time.Second, "all hold leases", func() bool { return w.leases() == len(w.nodes) })
}

// voting counts the voters of each datacenter, as a leader has them.
func (w *world) voting(leader *process) string {
	places := map[string]int{}
	for _, m := range leader.reg.members() {
		if slices.Contains(leader.Voters(), m.ID) {
			places[m.Datacenter]++
		}
	}
	return fmt.Sprint(places)
}

// TestVotesGoToWhoIsThere: of seven nodes in three datacenters five vote, spread over all three. Who dies loses its vote to a node that waits for one, not before
// a minute has passed; and there are never fewer than four.
func TestVotesGoToWhoIsThere(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(3)
		for i, place := range []string{"a", "a", "a", "a", "a", "b", "c"} {
			id := cluster.NodeID(fmt.Sprintf("n%d", i+1))
			if i >= 3 {
				w.start(id)
				w.propose(first, fmt.Sprintf("add %s %s:1", id, id))
			}
			w.propose(first, fmt.Sprintf("place %s %s", id, place))
		}
		w.within(30*time.Second, "five vote, in all places", func() bool { return w.voting(first) == "map[a:3 b:1 c:1]" })
		w.within(10*time.Second, "all hold leases", func() bool { return w.leases() == 7 })
		before := first.Voters()
		w.never(time.Minute, "another change", func() bool { return !slices.Equal(first.Voters(), before) })

		dead := before[slices.IndexFunc(before, func(id cluster.NodeID) bool { return id != first.id })]
		w.kill(dead)
		w.never(55*time.Second, "its vote is gone", func() bool { return !slices.Contains(first.Voters(), dead) })
		w.within(10*time.Second, "another has its vote", func() bool { return !slices.Contains(first.Voters(), dead) && len(first.Voters()) == 5 })
		w.kill("n7")
		w.never(55*time.Second, "its vote is gone", func() bool { return !slices.Contains(first.Voters(), "n7") })
		w.within(10*time.Second, "another has its vote", func() bool { return w.voting(first) == "map[a:4 b:1]" })

		w.start(dead)
		w.start("n7")
		few := 5
		w.within(time.Minute, "the votes are spread again", func() bool {
			few = min(few, len(first.Voters()))
			return w.voting(first) == "map[a:3 b:1 c:1]"
		})
		w.within(10*time.Second, "all hold leases", func() bool { return w.leases() == 7 })
		if few < 4 || !first.IsLeader() {
			t.Errorf("at some time %d voted; %s led first, and does: %t", few, first.id, first.IsLeader())
		}
	})
}

// TestAWitnessVotes, though five others are there for it.
func TestAWitnessVotes(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(5)
		w.start("n6")
		w.propose(first, "witness n6")
		w.propose(first, "add n6 n6:1")
		w.within(time.Minute, "it votes", func() bool { return slices.Contains(first.Voters(), "n6") && len(first.Voters()) == 5 })
		w.within(10*time.Second, "all others hold leases", func() bool { return w.leases() == 5 })
		if w.nodes["n6"].Leases.Current().Valid() {
			t.Error("it holds a lease")
		}
	})
}
