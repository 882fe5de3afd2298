package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

func (w *world) status(p *process) members.Status {
	w.t.Helper()
	s, err := p.vault.Members.Status(w.ctx(), w.admin)
	w.must(err)
	return s
}

// TestTwoDatacentersAndAWitness: the loss of either one stops nothing, and the witness never has a share, a lease or a certificate.
func TestTwoDatacentersAndAWitness(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.places, w.witness = map[fsm.NodeID]string{"n1": "east", "n2": "west", "w": "south"}, "w"
		first := w.found("n1")
		w.join("n2", first)
		if s := w.status(first); !slices.Equal(s.NeededDatacenters, []string{"east", "west"}) && !slices.Equal(s.NeededDatacenters, []string{"east"}) {
			t.Errorf("without a witness these are needed: %v", s.NeededDatacenters)
		}
		witness := w.join("w", first)
		w.within(30*time.Second, "all vote", func() bool { return len(first.cluster.Voters()) == 3 })
		w.genesis(first)
		w.unseal("n1", "n2")
		w.create(first, "k", hsm.Ed25519)

		s := w.status(first)
		if len(s.NeededDatacenters) != 0 || s.UnsealedDatacenter != "" {
			t.Errorf("needed: %v, and for uses %q", s.NeededDatacenters, s.UnsealedDatacenter)
		}
		if i := slices.IndexFunc(s.Nodes, func(n members.NodeStatus) bool { return n.ID == "w" }); !s.Nodes[i].Voter || s.Nodes[i].Standing != "witness" || !s.Nodes[i].Sealed || s.Nodes[i].InRoster {
			t.Errorf("the witness: %+v", s.Nodes[i])
		}
		if err := witness.vault.Seal.Ready(); !errors.Is(err, guard.ErrNoLease) || !strings.Contains(err.Error(), "witness, which votes and serves no client; call n1 (n1:2), n2 (n2:2)") {
			t.Errorf("who calls it is told: %v", err)
		}
		if _, err := witness.vault.Control.Order(w.ctx(), w.admin, request(), fsm.SealCluster{}); !errors.Is(err, control.ErrNotEnrolled) || !strings.Contains(err.Error(), "call n1") {
			t.Errorf("it speaks for a client: %v", err)
		}

		for _, lost := range []fsm.NodeID{"n1", "n2"} {
			other := map[fsm.NodeID]fsm.NodeID{"n1": "n2", "n2": "n1"}[lost]
			w.isolate(lost)
			// A witness that handed over a moment ago waits for a minute before it does so again.
			w.within(2*time.Minute, string(other)+" leads, and not the witness", func() bool {
				return w.node(other).cluster.IsLeader() && w.node(other).cluster.Leases.Current().Valid()
			})
			if !w.signs(w.node(other), "k") {
				t.Errorf("without %s nothing is signed", lost)
			}
			if s := w.status(w.node(other)); len(s.NeededDatacenters) != 2 || s.UnsealedDatacenter != w.places[other] {
				t.Errorf("without %s these are needed: %v, and for uses %q", lost, s.NeededDatacenters, s.UnsealedDatacenter)
			}
			w.rejoin(lost)
			w.within(time.Minute, "both serve", func() bool { return w.signs(w.node("n1"), "k") && w.signs(w.node("n2"), "k") })
		}
		own, _ := first.replica.State().Node("w")
		if witness.cluster.Leases.Current().Valid() || len(own.Certificate) != 0 || own.UnsealedAt != 0 {
			t.Errorf("the witness has a lease, a certificate or a master: %+v", own)
		}
	})
}

// TestAWitnessThatWinsAnElectionHandsOver: the others serve meanwhile. Any test that restarts a cluster with a witness can meet this.
func TestAWitnessThatWinsAnElectionHandsOver(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.witness, w.persistent = "w", true
		first := w.form(2)
		w.join("w", first)
		w.within(30*time.Second, "all vote", func() bool { return len(first.cluster.Voters()) == 3 })
		w.genesis(first)
		w.unseal("n1", "n2")
		w.create(first, "k", hsm.Ed25519)
		w.settled()
		w.tune = func(c *cluster.Config) {
			if c.ID != "w" { // so the witness asks for votes first
				c.Timers = cluster.WAN()
			}
		}
		for _, id := range []fsm.NodeID{"w", "n2", "n1"} { // the leader last, so that all stay in one term
			w.kill(id)
		}
		for _, id := range w.ids() {
			w.restart(id)
		}
		meanwhile := make(chan bool, 1)
		time.AfterFunc(10*time.Second, func() {
			meanwhile <- w.node("w").cluster.IsLeader() && w.signs(w.node("n1"), "k") && w.signs(w.node("n2"), "k")
		})
		w.leader("n1", "n2")
		if !<-meanwhile {
			t.Error("the witness did not lead first, or the others did not sign under it")
		}
	})
}

func TestARecoveryOnAWitnessSaysThatItGetsTheMasterKey(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.witness = "w"
		first := w.form(2)
		w.join("w", first)
		w.within(30*time.Second, "all vote", func() bool { return len(first.cluster.Voters()) == 3 })
		w.genesis(first)
		w.unseal("n1", "n2")
		w.settled()
		for _, id := range w.ids() {
			w.kill(id)
		}
		for id, want := range map[fsm.NodeID]bool{"w": true, "n2": false} {
			var told []recovery.Event
			s := w.survivor(id)
			_, err := s.Propose(w.ctx(), "a fire", false, func(e recovery.Event) { told = append(told, e) })
			w.must(err)
			if slices.Contains(told, recovery.Event(recovery.WitnessPromoted{})) != want {
				t.Errorf("the recovery on %s reports %+v", id, told)
			}
			w.leaves(s)
		}
	})
}
