package cluster_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/internal/rejoin"
)

// replace removes a member for good, after another has got its vote.
func (w *world) replace(old, by cluster.NodeID) {
	w.t.Helper()
	w.start(by)
	w.propose(w.leader(), "add "+string(by)+" "+string(by)+":1")
	w.within(10*time.Second, string(by)+" votes", func() bool { return contains(w.leader().Voters(), by) })
	w.propose(w.leader(), "leave "+string(old))
	w.within(20*time.Second, string(old)+" has left", func() bool {
		leader := w.leader()
		return leader.id != old && !contains(leader.Voters(), old)
	})
	w.propose(w.leader(), "remove "+string(old))
	w.kill(old)
	delete(w.nodes, old)
}

// TestAReturningNodeAsksWhoLeads: while n3 was away n1 was replaced by n4, which leads now, and which n3 has never heard of. n2, which n3 knows, vouches for it. When
// n2 was replaced too nobody can.
func TestAReturningNodeAsksWhoLeads(t *testing.T) {
	for name, all := range map[string]bool{"one is left": false, "all were replaced": true} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.form(3)
				w.kill("n3")
				away := w.nodes["n3"]
				delete(w.nodes, "n3")
				w.replace("n1", "n4")
				if all {
					w.replace("n2", "n5")
				} else if w.leader().id != "n4" {
					w.handOver()
				}
				w.nodes["n3"] = away
				n3 := w.start("n3")
				if all {
					w.never(10*time.Second, "n3 takes entries from strangers", func() bool { return n3.reg.applied() > 0 })
					if err := n3.Trouble(); !errors.Is(err, cluster.ErrNotMember) || !strings.Contains(err.Error(), rejoin.Advice) {
						t.Errorf("n3 says of itself: %v", err)
					}
					return
				}
				w.within(10*time.Second, "n3 is back", func() bool { return n3.Leases.Current().Valid() && n3.Trouble() == nil })
				if w.leader().id != "n4" {
					t.Errorf("%s leads, which n3 knew", w.leader().id)
				}
			})
		})
	}
}

// TestStrangersSpeakNoRaft: a certificate of the cluster's CA is not enough, also not for a node that does not lead, nor for one that has just started and has no
// state yet, nor for one that can ask nobody.
func TestStrangersSpeakNoRaft(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		first := w.form(4)
		w.propose(first, "remove n4")
		w.kill("n4")
		delete(w.nodes, "n4")
		time.Sleep(time.Second) // of virtual time: n2 has noticed
		refused := func(when string) {
			t.Helper()
			for _, who := range []cluster.NodeID{"n4", "n9"} {
				if lives(t, raftConn(t, w, who, "n2")) {
					t.Errorf("%s may speak raft with n2 %s", who, when)
				}
			}
		}
		refused("while it follows")
		w.kill("n2")
		w.net.Isolate("n2", "n1", "n3")
		w.start("n2")
		refused("while it is alone, and new")
	})
}

// TestALoneMemberBelievesNoStranger: who was removed from a cluster of two has the certificate, and nobody is left whom the other could ask.
func TestALoneMemberBelievesNoStranger(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.form(2)
		if w.leader().id != "n1" {
			w.handOver()
		}
		w.propose(w.leader(), "leave n2")
		w.within(20*time.Second, "n2 has left", func() bool { return !contains(w.leader("n1").Voters(), "n2") })
		w.propose(w.leader("n1"), "remove n2")
		time.Sleep(time.Second) // of virtual time: n1 has noted it
		w.kill("n2")
		w.kill("n1")
		w.start("n1") // while it begins it leads nobody, and its state is old
		if lives(t, raftConn(t, w, "n2", "n1")) {
			t.Error("n2 may speak raft with n1, which is alone")
		}
		w.leader("n1")
	})
}
