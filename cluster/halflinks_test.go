package cluster_test

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/clustertest"
)

// The faults are between the leader n1 and n3. Small messages on open connections still arrive.
func TestAHalfWorkingLinkIsRelayed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	dropLarge := func(n *clustertest.Network, from, to string) { n.DropPacketsOver(from, to, 1400) }
	for fault, apply := range map[string]func(n *clustertest.Network, from, to string){
		"large packets": dropLarge, "dials": (*clustertest.Network).DropDials,
	} {
		for direction, links := range map[string][][2]string{
			"both ways": {{"n1", "n3"}, {"n3", "n1"}}, "to the leader": {{"n3", "n1"}}, "from the leader": {{"n1", "n3"}},
		} {
			for layout, form := range map[string]func(*world){
				"one site":    func(w *world) { w.form(3); time.Sleep(10 * time.Second) },
				"three sites": func(w *world) { w.acrossSites(threeSites) },
			} {
				t.Run(fault+"/"+direction+"/"+layout, func(t *testing.T) {
					t.Parallel()
					inWorld(t, func(_ *testing.T, w *world) {
						form(w)
						for _, l := range links {
							apply(w.net, l[0], l[1])
						}
						limit := 12 * time.Second
						if fault == "dials" { // nothing needs a new connection meanwhile
							limit = 30 * time.Second
						}
						w.wantRelayedUntilHealed(links, limit)
					})
				})
			}
		}
	}
}

func (w *world) wantRelayedUntilHealed(links [][2]string, limit time.Duration) {
	defer w.wantServingUntilStopped("n1", "n2")()
	term, large := w.nodes["n1"].Term(), "set "+strings.Repeat("x", 20_000)
	relayed := func() bool {
		for _, l := range links {
			if w.via(cluster.NodeID(l[0]), cluster.NodeID(l[1])) != "n2" {
				return false
			}
		}
		return true
	}
	w.write("n1", large, time.Second)
	w.within(limit, "n2 relays", relayed)
	w.write("n3", large, 5*time.Second)
	w.within(3*time.Second, "all hold leases", func() bool { return w.leases() == 3 })
	defer w.wantServingUntilStopped("n3")()
	w.never(40*time.Second, "the route flaps", func() bool { return !relayed() })
	w.restrict(2*time.Second, "n3", "n1")
	w.net.Heal()
	w.within(30*time.Second, "direct again", func() bool { return w.via("n3", "n1") == "" && w.via("n1", "n3") == "" })
	w.write("n3", large, 2*time.Second)
	if now := w.nodes["n1"].Term(); now != term {
		w.t.Errorf("the term went from %d to %d", term, now)
	}
}

func TestALeaderThatSendsOnlySmallPacketsIsReplaced(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(_ *testing.T, w *world) {
		w.acrossSites(threeSites)
		w.net.DropPacketsOver("n1", "n2", 1400)
		w.net.DropPacketsOver("n1", "n3", 1400)
		w.within(40*time.Second, "another leader", func() bool { return w.nodes["n2"].IsLeader() || w.nodes["n3"].IsLeader() })
		w.write("n3", "set "+strings.Repeat("x", 20_000), 10*time.Second)
	})
}

// No relay and no election helps here, and either would close connections that cannot be opened again.
func TestOpenConnectionsAreKeptWhenNoRouteWorks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, closed := range [][]cluster.NodeID{{"n3"}, {"n1", "n2", "n3"}} {
		inWorld(t, func(t *testing.T, w *world) {
			first := w.form(3)
			time.Sleep(30 * time.Second)
			for _, to := range closed {
				for _, from := range w.others(to) {
					w.net.DropDials(from, string(to))
				}
			}
			defer w.wantServingUntilStopped("n1", "n2")()
			w.never(time.Minute, "a relay", func() bool { return w.via("n1", "n3") != "" })
			if l := first.Links()[1]; !l.Impaired || first.Links()[0].Impaired != (len(closed) > 1) {
				t.Errorf("nobody can dial %v, and n1 has %+v", closed, first.Links())
			}
		})
	}
}

func TestASickNodeIsNotChosenAsRelay(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(_ *testing.T, w *world) {
		first := w.form(5)
		clustertest.SlowDisk(w.nodes["n2"].storage, 200*time.Millisecond)
		defer clustertest.SlowDisk(w.nodes["n2"].storage, 0)
		w.within(time.Minute, "n2 is unfit", func() bool { return !first.MemberFitness()["n2"].Fit() })
		w.net.DropPacketsOver("n1", "n3", 1400)
		w.within(15*time.Second, "n4 relays", func() bool { return w.via("n1", "n3") == "n4" })
	})
}

// A snapshot that was stuck on a link arrives when the link is repaired, after later entries have come through a relay.
func TestALateSnapshotDoesNotDiscreditItsLeader(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		term, follower := w.form(3).Term(), w.nodes["n2"]
		w.kill("n3")
		w.kill("n1")
		leader := w.puppet("n1")
		defer leader.stop()
		late := &raft.InstallSnapshotRequest{
			RPCHeader: leader.header, SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: 2, LastLogTerm: term,
			Configuration: raft.EncodeConfiguration(raft.Configuration{}),
		}
		var reply raft.InstallSnapshotResponse
		err := leader.InstallSnapshot("", raft.ServerAddress(follower.Addr()), late, &reply, strings.NewReader(""))
		if err == nil || reply.Success {
			t.Errorf("the snapshot was not refused: %+v", reply)
		}
		if r, err := leader.append(follower, raft.AppendEntriesRequest{Term: term}); err != nil || !r.Success {
			t.Errorf("the next heartbeat: %+v, %v", r, err)
		}
	})
}
