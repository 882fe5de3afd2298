package node

import (
	"io"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
)

// joinUpTo adds a node that stops applying the log at the first state that meets a condition, until resume is called.
func (w *world) joinUpTo(id fsm.NodeID, stopsAt func(*fsm.State) bool) (p *process, resume func()) {
	w.t.Helper()
	resumed := make(chan struct{})
	w.tune = func(c *cluster.Config) { c.FSM = struct{ raft.FSM }{c.FSM} } // without batches, which would skip that state
	w.alter = func(p *process, _ *vault.Config) {
		p.replica.OnPublish(func(s *fsm.State) {
			if stopsAt(s) {
				<-resumed
			}
		})
	}
	p = w.join(id, w.leader())
	w.tune, w.alter = nil, nil
	return p, sync.OnceFunc(func() { close(resumed) })
}

func TestANewNodeRaisesNothingFromAnOldState(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	const touched = "CRITICAL: decoy-touched"
	firstRoom, room := newChatRoom(t), newChatRoom(t)
	inWorld(t, func(w *world) {
		w.withDecoys(firstRoom, 2)
		first := w.node("n1")
		eve := w.employ(first, fsm.RoleUser, "eve")
		touchDecoy := func(decoy int) {
			touch(first, eve, decoy)
			w.within(10*time.Second, "the event is open", func() bool { return len(openEvents(first)) == 1 })
		}
		order := func(c fsm.ChangeKey) {
			c.Name, c.Reason = "k", "test"
			_, _, err := first.vault.Keys.Order(w.ctx(), w.admin, request(), "k", c)
			w.must(err)
		}
		w.create(first, "k", hsm.Ed25519)
		touchDecoy(0)
		order(fsm.ChangeKey{Action: fsm.ActionDeactivate})
		order(fsm.ChangeKey{Action: fsm.ActionDestroy, After: 20 * 24 * time.Hour})
		w.within(10*time.Second, "the destruction is announced", first.raises("destruction-coming"))
		old := first.replica.Applied()

		// Both causes end, and two others follow.
		order(fsm.ChangeKey{Action: fsm.ActionCancelDestroy})
		_, err := first.vault.Misuse.Acknowledge(w.ctx(), w.admin, request(), openEvents(first)[0].ID)
		w.must(err)
		order(fsm.ChangeKey{Action: fsm.ActionCompromise})
		touchDecoy(1)

		hook := w.webhooks["n1"][0]
		hook.URL = room.URL
		w.webhooks["n4"] = []config.Webhook{hook}
		n4, resume := w.joinUpTo("n4", func(s *fsm.State) bool { return s.Applied() == old })
		defer resume()
		w.within(10*time.Second, "n4 has the old state", func() bool { return n4.replica.Applied() == old })
		time.Sleep(30 * time.Second) // of the bubble's clock
		if n4.raises("destruction-coming")() {
			t.Error("n4 announces a destruction that was cancelled before it joined")
		}
		resume()
		w.within(15*time.Second, "n4 raises what holds now", n4.raises("key-compromised"))
		w.within(15*time.Second, "n4 tells of the open event", func() bool { return room.count(openEvents(first)[0].ID) > 0 })
		if n := room.count(touched); n != 1 {
			t.Errorf("n4 has told of %d events, and one is open", n)
		}
	})
}

func TestANodeThatLosesItsLeaderStillAnnouncesDates(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(2)
		const announcedWithin = 30 * 24 * time.Hour
		w.create(first, "k", hsm.Ed25519)
		for _, c := range []fsm.ChangeKey{
			{Name: "k", Reason: "test", Action: fsm.ActionDeactivate},
			{Name: "k", Reason: "test", Action: fsm.ActionDestroy, After: announcedWithin + 30*time.Second},
		} {
			_, _, err := first.vault.Keys.Order(w.ctx(), w.admin, request(), "k", c)
			w.must(err)
		}
		w.never(10*time.Second, "it is announced too early", first.raises("destruction-coming"))
		w.isolate("n1")
		w.within(40*time.Second, "it is announced", first.raises("destruction-coming"))
		w.heal()
	})
}

func TestABackupWaitsForTheEventsThatASnapshotSkipped(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.tune = compacting
		w.unsealed(3)
		w.outrun("n3")
		missed := w.leader().replica.Applied()
		back := w.restart("n3")
		_, err := back.replica.WaitFor(w.ctx(), func(s *fsm.State) bool { return s.Applied() >= missed })
		w.must(err)
		_, _, err = back.vault.Backups.SaveBase(w.ctx(), io.Discard)
		w.must(err)
	})
}

func TestAScheduledBackupWaitsUntilItsNodeHasCaughtUp(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.gates["n3"].close()
		defer w.gates["n3"].reopen()
		w.create(first, "new", hsm.Ed25519)
		created := first.replica.Applied()
		defer time.AfterFunc(30*time.Second, w.gates["n3"].reopen).Stop()
		m, _, err := w.node("n3").vault.Backups.SaveBase(w.ctx(), io.Discard)
		if err != nil || m.Alone || m.Index < created {
			t.Errorf("the backup has index %d of %d, and is marked as written alone: %t; error %v", m.Index, created, m.Alone, err)
		}
	})
}
