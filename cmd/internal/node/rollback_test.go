package node

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/recovery"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// rollBack suspends the key "victim" on n1 and n2, after some elections that n3 also misses. It then cuts n1 off and reverts n2 to an
// image, so that n2 and n3 serve without the suspension.
func (w *world) rollBack(elections int) {
	w.t.Helper()
	w.create(w.unsealed(3), "victim", hsm.Ed25519)
	w.settled()
	image, dir := filepath.Join(w.dir, "image"), w.config("n2").DataDir
	w.must(w.copyDisk("n2", image))
	storage := w.images()["n2"]
	w.kill("n3")
	for range elections {
		w.stop("n2")
		time.Sleep(5 * time.Second) // of the bubble's clock: the leader loses its majority
		w.start("n2")
		w.leader()
	}
	_, err := w.insist(w.node("n1"), "victim", fsm.ActionSuspend)
	w.must(err)
	w.kill("n2")
	w.must(errors.Join(os.RemoveAll(dir), os.Rename(image, dir)))
	w.storage["n2"] = storage
	w.heal()
	w.isolate("n1")
	w.start("n2")
	w.start("n3")
	w.leader("n2", "n3")
	w.unseal("n2", "n3")
	w.within(time.Minute, "the suspension is undone", func() bool { return w.signs(w.node("n3"), "victim") })
}

// TestProofOfARollbackIsCritical covers the ways in which Raft can meet the two histories.
func TestProofOfARollbackIsCritical(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for name, c := range map[string]struct {
		elections          int
		restarts, snapshot bool
	}{
		"earlier term":            {},
		"earlier term, restarted": {restarts: true},
		"same term":               {elections: 1},
		"same term, restarted":    {elections: 1, restarts: true},
		"later term":              {elections: 4},
		"later term, restarted":   {elections: 4, restarts: true},
		"snapshot":                {snapshot: true},
		"snapshot, restarted":     {snapshot: true, restarts: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) {
				if c.snapshot {
					w.tune = compacting
				}
				w.rollBack(c.elections)
				n2, n3 := w.node("n2"), w.node("n3")
				if c.snapshot {
					for range 60 {
						w.create(n3, fsm.KeyName("key-"+request()), hsm.Ed25519)
					}
				}
				if c.restarts {
					w.stop("n1")
					w.start("n1")
				}
				time.Sleep(10 * time.Second) // of the bubble's clock: n1 has checked its log, and the others have compacted theirs
				if c.snapshot {              // the present leader would first resend the entries that it read before
					w.stepDown()
					w.leader("n2", "n3")
				}
				if c.restarts && !c.snapshot { // n1 has applied nothing, and has not met the other history yet
					if h, err := control.Ask[record.Head](w.ctx(), w.node("n1").vault.Control, "n1", "head", struct{}{}); h.Error == "" {
						t.Errorf("n1 offers a head that lacks the events on its disk: %+v, %v", h, err)
					}
				}
				w.heal()
				raised := func() bool {
					time.Sleep(time.Second)
					return slices.ContainsFunc(w.status(n3).Alerts, func(a alert.Alert) bool { return a.Name == "tree-differs" })
				}
				serve := func() bool { return n2.vault.Seal.Ready() == nil && n3.vault.Seal.Ready() == nil }
				w.within(time.Minute, "the alert", raised)
				w.within(10*time.Second, "the others serve", serve)
				w.never(30*time.Second, "the others stop, or the alert ends", func() bool { return !raised() || !serve() })
				for _, asked := range []*process{n2, n3} {
					heads, err := asked.vault.Record.Heads(w.ctx(), w.admin)
					if !slices.ContainsFunc(heads, func(h record.Head) bool { return h.Node == "n1" && h.Differs }) {
						t.Errorf("the heads at %s do not show the difference: %+v, %v", asked.id, heads, err)
					}
				}
				if w.signs(w.node("n1"), "victim") {
					t.Error("the node that knows of the suspension signs")
				}
				if why := w.node("n1").vault.Members.Leaderless(w.ctx()); why != "" && !strings.Contains(why, "history-differs") {
					t.Errorf("n1 explains the lack of a leader with: %s", why)
				}

				w.kill("n1")
				w.forget("n1")
				_, err := n3.vault.Control.Order(w.ctx(), w.admin, request(), fsm.RemoveNode{Node: "n1", Reason: "rollback"})
				w.must(err)
				w.within(time.Minute, "the alert ends", func() bool { return !raised() })
			})
		})
	}
}

// TestRecoveryReturnsToTheLostHistory also follows the advice of the refusal.
func TestRecoveryReturnsToTheLostHistory(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.rollBack(0)
		w.heal()
		w.awaitAlert(w.node("n3"), "tree-differs")
		w.kill("n1")
		s := w.survivor("n1")
		if err := s.Judge(s.Ask(w.ctx())); !errors.Is(err, recovery.ErrLives) || !strings.Contains(err.Error(), "stop all other servers") {
			t.Errorf("while the others run: %v", err)
		}
		w.kill("n2")
		w.kill("n3")
		w.forget("n2", "n3")
		r, err := s.Propose(w.ctx(), "rollback", false, nil)
		w.must(err)
		signed, err := r.Signed(w.answers(r))
		w.must(err)
		w.must(s.Begin(signed))
		w.leaves(s)
		n1 := w.start("n1")
		w.leader("n1")
		if state := stateOf(n1, "victim", 1); state != fsm.StateSuspended {
			t.Errorf("the key is %s", state)
		}
	})
}
