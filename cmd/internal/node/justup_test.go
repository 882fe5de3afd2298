package node

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// TestANodeThatHasJustStartedNamesPeopleRightly: until it has caught up, its state may not even have the cluster's id.
func TestANodeThatHasJustStartedNamesPeopleRightly(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		w.kill("n3")
		n3 := w.restart("n3")
		if n3.replica.State().Initialised() {
			t.Fatal("it has caught up already")
		}
		k, _, _, err := n3.vault.Keys.Update(w.ctx(), w.admin, request(), fsm.UpdateKey{Name: "pay", Owner: new(fsm.Actor("user/bob"))})
		w.must(err)
		if want := fsm.ActorOf(n3.replica.State().ClusterID(), fsm.RoleUser, "bob"); k.Owner != want {
			t.Errorf("the owner is %s, want %s", k.Owner, want)
		}
	})
}

// TestSharesAreGivenWhileANodeKnowsNothing: the custodians of a campaign must not depend on one node. It may just have started, and have no roster yet.
func TestSharesAreGivenWhileANodeKnowsNothing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		w.kill("n1")
		if w.start("n1").replica.State().Initialised() { // it is still cut off
			t.Fatal("it has caught up already")
		}
		w.kill("n2")
		n2 := w.restart("n2")
		w.isolate("n1")
		w.leader("n2", "n3")
		for _, who := range w.custodians[:threshold] {
			w.must(w.giveShare(w.ctx(), n2, who))
		}
		w.within(10*time.Second, "n2 is unsealed", func() bool { return !n2.sealed() })
	})
}
