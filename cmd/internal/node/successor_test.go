package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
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
		if err := newcomer.vault.Control.Proposer.Trouble(); err != nil && strings.Contains(err.Error(), "no leader: start") {
			t.Errorf("status blames a missing leader: %v", err)
		}
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		w.within(time.Minute, "n4 catches up", func() bool { return newcomer.addressConflict() == "" && newcomer.leaderless(w.ctx()) == "" })
	})
}

// TestAnchorsCountFromTheAdmissionOn: the same short log is a loss only in a state that has this machine as a member.
func TestAnchorsCountFromTheAdmissionOn(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.persistent = true
		w.create(w.unsealed(3), "a", hsm.Ed25519)
		w.anchored("n3")
		files, err := filepath.Glob(filepath.Join(w.config("n3").DataDir, datadir.UsageDir, "*.seg"))
		w.must(err)
		early, err := os.Stat(files[0])
		w.must(err)
		w.within(waitTime, "n3 signs", func() bool { return w.signs(w.node("n3"), "a") })
		w.anchored("n3")
		w.stop("n3")
		w.must(os.Truncate(files[0], early.Size()))
		for _, later := range []uint64{1000, 0} {
			anchored := w.anchorOf("n3").Index
			w.alter = func(p *process, cfg *vault.Config) {
				if cfg.Admitted == 0 || cfg.Admitted != p.membership.Index {
					t.Errorf("the node joined at index %d, and its vault was told %d", p.membership.Index, cfg.Admitted)
				}
				cfg.Admitted += later
			}
			p := w.start("n3")
			w.within(waitTime, "n3 has the anchor", func() bool { return p.replica.Applied() >= anchored })
			if said := p.vault.Uses.LostRecordsWarning(); (said == "") != (later > 0) {
				t.Errorf("admitted %d entries later, it says %q", later, said)
			}
			w.stop("n3")
		}
	})
}
