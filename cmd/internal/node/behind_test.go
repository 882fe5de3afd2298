package node

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// TestANodeThatCannotCatchUpSaysSo: it knows how far the others are and does not get there, so its "not found" would be no
// answer. It must not keep a caller who set no deadline waiting, who could have asked another node.
func TestANodeThatCannotCatchUpSaysSo(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		gate := make(chan struct{})
		stalled, stall := context.WithCancel(w.ctx())
		defer stall()
		w.alter = func(p *process, _ *vault.Config) {
			if p.id == "n3" {
				p.replica.OnPublish(func(*fsm.State) {
					if stalled.Err() != nil {
						<-gate
					}
				})
			}
		}
		first := w.unsealed(3)
		stall()
		w.create(first, "last-seen", hsm.Ed25519)
		w.create(first, "pay", hsm.Ed25519)
		ctx, cancel := context.WithTimeout(w.ctx(), time.Minute) // only so that this test ends
		defer cancel()
		began := time.Now()
		if _, err := w.node("n3").vault.Crypto.Sign(ctx, w.admin, "pay", 0, message(1)); !errors.Is(err, guard.ErrUnavailable) {
			t.Errorf("signing with a key that it has not seen: %v", err)
		}
		if _, _, err := w.node("n3").vault.Control.Key(ctx, w.admin, "pay"); !errors.Is(err, control.ErrUnavailable) {
			t.Errorf("reading a key that it has not seen: %v", err)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the answers took %s", took)
		}
		close(gate)
		if !w.signs(w.node("n3"), "pay") {
			t.Error("caught up, it does not sign")
		}
	})
}

// TestALoneNodeSaysWhoIsMissing: also after a restart, when it knows no state before somebody leads.
func TestALoneNodeSaysWhoIsMissing(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		for _, id := range []fsm.NodeID{"n1", "n2", "n3"} {
			w.kill(id)
		}
		alone := w.restart("n2")
		w.within(5*time.Second, "it names the others", func() bool {
			return strings.Contains(alone.vault.Members.Leaderless(w.ctx()), "1 of 3 voters answer, and 2 must. Missing: n1, n3.")
		})
	})
}

func TestAVoterThatDoesNotKeepUpDoesNotCount(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		leader := w.unsealed(3)
		stuck, other := w.followers()[0], w.followers()[1]
		wantBehind := func(want fsm.NodeID) {
			t.Helper()
			for _, asked := range w.live() {
				for _, n := range w.status(asked).Nodes {
					if n.Behind != (n.ID == want) {
						t.Errorf("the status of %s has behind=%t for %s", asked.id, n.Behind, n.ID)
					}
				}
			}
		}
		w.create(leader, "first", hsm.Ed25519) // the followers have not heard of this commit yet
		wantBehind("")

		w.gates[stuck.id].close()
		defer w.gates[stuck.id].reopen()
		w.create(leader, "second", hsm.Ed25519)
		wantBehind(stuck.id)
		removal := members.NodeChange{Node: other.id, Action: members.NodeRemoveIfSafe}
		_, err := leader.vault.Members.ChangeNode(w.ctx(), w.admin, request(), removal)
		if err == nil || !strings.Contains(err.Error(), "until "+string(stuck.id)+" has caught up") {
			t.Errorf("the removal: %v", err)
		}

		w.gates[stuck.id].reopen()
		wantBehind("")
	})
}
