package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// addNode follows the runbook that adds a node: it joins, the custodians admit it, and they unseal it.
func (w *world) addNode(id fsm.NodeID, through *process) *process {
	w.t.Helper()
	p := w.join(id, through)
	w.within(time.Minute, "the new node has caught up", func() bool { return p.replica.Applied() >= through.replica.Applied() })
	w.admit(through.id)
	w.within(time.Minute, "the new node holds a lease", func() bool { return p.cluster.Leases.Current().Valid() })
	w.unseal(id)
	return p
}

// refusesRecovery stops a node, and returns why it may not recover the cluster.
func (w *world) refusesRecovery(id fsm.NodeID) error {
	w.t.Helper()
	w.kill(id)
	s := w.survivor(id)
	defer w.leaves(s)
	err := s.Judge(s.Ask(w.ctx()))
	if err == nil {
		w.t.Fatalf("node %s may recover the cluster", id)
	}
	return err
}

// TestAStalePeerDoesNotDisownASurvivor: n4 joins while n3 is down, and only those two survive. n4 has the most complete log.
func TestAStalePeerDoesNotDisownASurvivor(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		w.kill("n3")
		n4 := w.addNode("n4", w.leader("n1", "n2"))
		w.create(n4, "late", hsm.Ed25519)
		w.kill("n1")
		w.kill("n2")
		w.restart("n3")
		w.rejoin("n4")
		w.within(time.Minute, "n4 says that n3 may be behind", func() bool {
			said := n4.vault.Members.Leaderless(w.ctx())
			if strings.Contains(said, "was removed") {
				t.Fatalf("n4 says: %s", said)
			}
			return strings.Contains(said, "node n4 is unknown to n3, which may be behind")
		})

		err := w.refusesRecovery("n4")
		for _, want := range []string{"n3, which may be behind", "conclave log list", "stop the server on n3"} {
			if errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), want) {
				t.Errorf("the refusal lacks %q, or says that the cluster lives: %v", want, err)
			}
		}

		w.kill("n3")
		s := w.survivor("n4")
		defer w.leaves(s)
		w.must(s.Judge(s.Ask(w.ctx())))
		if _, found := s.State().Key("late"); !found {
			t.Error("the recovery would lose the latest key")
		}
	})
}

// TestARemovedNodeNeverRecovers, although it was down and its own log lacks the removal.
func TestARemovedNodeNeverRecovers(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		w.kill("n3")
		w.must(w.reorder(w.ctx(), w.leader("n1", "n2"), "n3", members.NodeRemove))
		w.settled()
		w.kill("n1")
		w.restart("n3")
		if err := w.refusesRecovery("n3"); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "n2 has recorded") {
			t.Errorf("the refusal does not name the removal: %v", err)
		}

		s := w.survivor("n3")
		defer w.leaves(s)
		older := recovery.Reply{Node: "n2", Err: cluster.ErrNotMember} // all that release 0.6 says
		if err := s.Judge([]recovery.Reply{older}); err == nil || !strings.Contains(err.Error(), "may be behind") {
			t.Errorf("after an older peer's refusal: %v", err)
		}
	})
}

// TestARejoinedNodeIsNotCalledRemoved by a peer that has seen only the removal of its key, and not the second admission.
func TestARejoinedNodeIsNotCalledRemoved(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(4)
		w.must(w.reorder(w.ctx(), first, "n4", members.NodeRemove))
		w.within(time.Minute, "n3 has recorded the removal", func() bool { return w.standing(w.node("n3"), "n4") == "gone" })
		w.isolate("n3")
		w.comeAgain("n4", w.leader("n1", "n2"))
		w.within(time.Minute, "n4 has caught up", func() bool { return w.node("n4").cluster.Leases.Current().Valid() })
		time.Sleep(2 * waitTime) // of the bubble's clock: n4 notes that its storage is complete
		w.kill("n1")
		w.kill("n2")
		w.kill("n4")
		w.rejoin("n3")
		s := w.survivor("n4")
		defer w.leaves(s)
		if err := s.Judge(s.Ask(w.ctx())); err == nil || !strings.Contains(err.Error(), "n3, which may be behind") {
			t.Errorf("the refusal: %v", err)
		}
	})
}

// TestAHealthyNodeLeavesWhileAnotherIsDown: the removal is refused on request. Otherwise it completes when the other node is back.
func TestAHealthyNodeLeavesWhileAnotherIsDown(t *testing.T) {
	t.Parallel()
	const keep = "keep n2 running until n3 is back"
	for name, test := range map[string]struct {
		stolen bool
		advice string
	}{"replaced": {advice: keep}, "stolen": {stolen: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				first := w.unsealed(3)
				w.create(first, "pay", hsm.Ed25519)
				w.kill("n3")
				time.Sleep(2 * waitTime) // of the bubble's clock: the lease of n3 expires
				err := w.reorder(w.ctx(), first, "n2", members.NodeRemoveIfSafe)
				if refused, is := errors.AsType[*control.Refused](err); !is || !strings.Contains(refused.Message, keep) {
					t.Fatalf("the safe removal: %v", err)
				}
				if !w.signs(w.node("n2"), "pay") {
					t.Fatal("n2 stopped serving although its removal was refused")
				}

				short, cancel := context.WithTimeout(w.ctx(), 10*time.Second)
				defer cancel()
				change := members.NodeChange{Node: "n2", Action: members.NodeRemove, Reason: name, Stolen: test.stolen}
				_, err = first.vault.Members.ChangeNode(short, w.admin, request(), change)
				if pending, is := errors.AsType[*control.PendingError](err); !is || pending.Advice != test.advice {
					t.Fatalf("the removal: %#v", err)
				}
				if w.signs(w.node("n2"), "pay") {
					t.Error("n2 signs while it is being removed")
				}
				w.restart("n3")
				w.within(time.Minute, "the removal completes", func() bool { return w.standing(first, "n2") == "gone" })
				w.kill("n2")
				w.create(first, "later", hsm.Ed25519)
			})
		})
	}
}

// TestAHealthyNodeStaysWhileAnotherHasLostItsToken: n3 still votes, but could not connect to a peer again.
func TestAHealthyNodeStaysWhileAnotherHasLostItsToken(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.withModules(3)
		first := w.node("n1")
		w.hang("n3")
		w.awaitAlert(first, alert.HSMFailing)
		err := w.reorder(w.ctx(), first, "n2", members.NodeRemoveIfSafe)
		if refused, is := errors.AsType[*control.Refused](err); !is || !strings.Contains(refused.Message, "add a node first") {
			t.Fatalf("the safe removal: %v", err)
		}
		if !w.signs(w.node("n2"), "k") {
			t.Fatal("n2 stopped serving although its removal was refused")
		}
		w.addNode("n4", first)
		w.within(time.Minute, "n4 votes", func() bool { return len(first.cluster.Voters()) == 4 })
		w.must(w.reorder(w.ctx(), first, "n2", members.NodeRemoveIfSafe))
		w.kill("n2")
		w.module("n3").hung.Store(false)
	})
}

// TestMembersChangeAroundADeadNode follows the runbooks in a cluster of five, where they need not wait for the dead n5.
func TestMembersChangeAroundADeadNode(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	remove := func(w *world, id fsm.NodeID) { w.must(w.reorder(w.ctx(), w.node("n1"), id, members.NodeRemoveIfSafe)) }
	for name, change := range map[string]func(*world){
		"a node is added": func(*world) {},
		"a healthy machine is replaced": func(w *world) {
			remove(w, "n4")
			w.kill("n4")
		},
		"a datacenter with two nodes is lost": func(w *world) {
			w.kill("n4")
			remove(w, "n4")
			remove(w, "n5")
		},
		"a machine is stolen": func(w *world) {
			w.kill("n4")
			theft := members.NodeChange{Node: "n4", Action: members.NodeRemove, Reason: "taken", Stolen: true}
			_, err := w.node("n1").vault.Members.ChangeNode(w.ctx(), w.admin, request(), theft)
			w.must(err)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				first := w.unsealed(5)
				w.create(first, "pay", hsm.Ed25519)
				w.kill("n5")
				time.Sleep(2 * waitTime) // of the bubble's clock: the lease of n5 expires
				change(w)
				added := w.addNode("n6", first)
				w.within(time.Minute, "the new node signs", func() bool { return w.signs(added, "pay") })
			})
		})
	}
}
