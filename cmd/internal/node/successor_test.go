package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

func TestANewNodeAtADeadMembersAddressNamesIt(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		const advice = "conclave node remove n3"
		w.hosts = map[fsm.NodeID]string{"n4": "n3"}
		first := w.unsealed(3)
		if said := w.node("n3").membership.AddressConflict(); said != "" {
			t.Errorf("an ordinary join says %q", said)
		}
		w.stop("n3")
		w.leader()
		newcomer := w.join("n4", first)
		if said := newcomer.membership.AddressConflict(); !strings.Contains(said, advice) {
			t.Errorf("the join says %q", said)
		}
		w.within(time.Minute, "status names the member", func() bool {
			status, err := first.vault.Members.Status(w.ctx(), w.admin)
			return err == nil && slices.ContainsFunc(status.Alerts, func(a alert.Alert) bool {
				return a.Node == "n4" && strings.Contains(a.What, advice)
			})
		})
		if said := newcomer.leaderless(w.ctx()); !strings.Contains(said, advice) {
			t.Errorf("health says %q", said)
		}
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		w.within(time.Minute, "n4 catches up", func() bool { return newcomer.addressConflict() == "" && newcomer.leaderless(w.ctx()) == "" })
	})
}

func TestAPredecessorsAnchorsAreNotLostRecords(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "a", hsm.Ed25519)
		w.within(waitTime, "n3 signs", func() bool { return w.signs(w.node("n3"), "a") })
		w.anchored("n3")
		for i := range 200 { // more than the batches in which a new node gets the log
			w.create(first, fsm.KeyName(fmt.Sprint("k", i)), hsm.Ed25519)
		}
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		w.stop("n3")
		delete(w.storage, "n3")
		w.copied["n3"] = filepath.Join(w.dir, "second n3")
		var replayed atomic.Bool
		w.alter = func(p *process, cfg *vault.Config) {
			cfg.Replica.OnPublish(func(s *fsm.State) {
				if n, _ := s.Node("n3"); n.Anchor.Next > 0 && s.Applied() < p.membership.Index {
					replayed.Store(true)
					if said := p.vault.AnchorTrouble(); said != "" {
						t.Errorf("at index %d, the new machine says: %s", s.Applied(), said)
					}
				}
			})
		}
		w.join("n3", first)
		w.serving(3)
		if !replayed.Load() {
			t.Error("the new machine never saw its predecessor's anchor, so this shows nothing")
		}
	})
}
