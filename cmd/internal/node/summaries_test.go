package node

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/datadir"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/uses"
)

// wantSignatures asks every running node how often the key "pay" has signed, and how many gaps the record has.
func (w *world) wantSignatures(count uint64, gaps int) {
	w.t.Helper()
	for _, p := range w.live() {
		k, _ := p.replica.State().Key("pay")
		record := p.vault.Uses.Callers(w.ctx(), []fsm.KeyID{k.ID}, time.Time{})
		callers := record.Of(k.ID, 1).Callers
		if len(callers) != 1 || callers[0].Count != count || len(record.Gaps) != gaps {
			w.t.Fatalf("node %s knows of %+v with the gaps %v, want %d uses and %d gaps", p.id, callers, record.Gaps, count, gaps)
		}
	}
}

func (w *world) signOnce(id fsm.NodeID) {
	w.t.Helper()
	w.within(waitTime, "it signs", func() bool { return w.signs(w.node(id), "pay") })
}

func TestCallersOutliveEveryMachine(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		ids := []fsm.NodeID{"n1", "n2", "n3", "n4", "n5", "n6", "n7"}
		for i, old := range ids[:4] {
			through := w.node(ids[i+1])
			w.signOnce(old)
			w.must(w.reorder(w.ctx(), through, old, members.NodeRemove))
			w.stop(old)
			w.join(ids[i+3], through)
			w.serving(3)
			w.admit(through.id)
			w.unseal(ids[i+3])
			w.wantSignatures(uint64(i+1), 0)
		}
		w.within(2*time.Minute, "the newest node has all summaries", func() bool {
			return len(w.node("n7").vault.Uses.Log().Inherited()) == 4
		})
		w.kill("n5")
		w.kill("n6")
		w.wantSignatures(4, 2)
	})
}

func TestANodeThatJoinsAgainIsCountedOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		dir := filepath.Join(w.config("n3").DataDir, datadir.UsageDir)
		for i, keepsLog := range []bool{true, false} {
			w.signOnce("n3")
			w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
			w.stop("n3")
			saved := filepath.Join(t.TempDir(), "usage")
			w.must(os.Rename(dir, saved))
			w.must(w.wipe("n3"))
			if keepsLog {
				w.must(os.Rename(saved, dir))
			}
			token := w.reopenToken("n3")
			m, err := w.knock("n3", token, w.invite("n3", first), first)
			w.must(err)
			m.Seed, err = datadir.NewSeed(filepath.Dir(dir), token, m.Level)
			w.must(err)
			w.must(token.Close())
			w.must(datadir.SaveMembership(filepath.Dir(dir), m))
			w.start("n3")
			w.serving(3)
			w.unseal("n3")
			w.wantSignatures(uint64(i+1), 0)
		}
		w.kill("n3") // the summaries of its earlier memberships must not close this gap
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		w.within(waitTime, "all know of the removal", func() bool { return w.standing(w.node("n2"), "n3") == "gone" })
		w.wantSignatures(2, 1)
	})
}

func TestALostWitnessLeavesNoGap(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.witness = "w"
		first := w.unsealed(2)
		w.join("w", first)
		w.within(time.Minute, "all vote", func() bool { return len(first.cluster.Voters()) == 3 })
		w.create(first, "pay", hsm.Ed25519)
		w.signOnce("n1")
		w.kill("w")
		w.must(w.reorder(w.ctx(), first, "w", members.NodeRemove))
		w.wantSignatures(1, 0)
	})
}

func TestTheNextLeaderCompletesAHandover(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		w.create(w.unsealed(5), "pay", hsm.Ed25519)
		leader := w.leader()
		leaving := w.followers()[0]
		through := w.followers()[1]
		w.signOnce(leaving.id)
		reached := make(chan struct{}, 1)
		leader.vault.Control.BeforeBarrierEnds(func(ctx context.Context, _ uint64, _ []fsm.NodeID) {
			reached <- struct{}{}
			<-ctx.Done()
		})
		removed := make(chan error)
		go func() { removed <- w.reorder(w.ctx(), through, leaving.id, members.NodeRemove) }()
		<-reached
		w.kill(leader.id)
		w.must(<-removed)
		w.stop(leaving.id)
		w.within(waitTime, "all know of the removal", func() bool {
			return !slices.ContainsFunc(w.live(), func(p *process) bool { return w.standing(p, leaving.id) != "gone" })
		})
		w.wantSignatures(1, 1) // the former leader does not answer
	})
}

func TestTheLedgerTellsIdleVersionsAfterANodeIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(3)
		w.create(first, "pair", hsm.Ed25519)
		w.create(first, "unused", hsm.HMACSHA256)
		w.create(first, "used", hsm.HMACSHA256)
		_, err := w.node("n3").vault.Crypto.MAC(w.ctx(), w.admin, "used", 0, nil)
		w.must(err)
		w.create(first, "written", hsm.AES256GCM)
		_, err = w.node("n3").vault.Crypto.Encrypt(w.ctx(), w.admin, "written", vault.Plaintext{})
		w.must(err)
		time.Sleep(20 * time.Minute) // of the bubble's clock
		want := func(name fsm.KeyName, idleFor time.Duration, used, gap bool) {
			t.Helper()
			page, err := first.vault.Dependants.List(w.ctx(), w.admin, uses.DependantsQuery{Name: name, IdleFor: idleFor})
			w.must(err)
			got := page.Versions[0].Obstacles
			if slices.Contains(got, dependence.Used) != used || slices.Contains(got, dependence.Gap) != gap {
				t.Errorf("%s, idle for %s: %v", name, idleFor, got)
			}
		}
		w.kill("n3")
		want("unused", time.Hour, false, true)
		w.must(w.reorder(w.ctx(), first, "n3", members.NodeRemove))
		want("unused", time.Hour, false, false)
		want("used", time.Hour, true, true)
		want("used", 10*time.Minute, false, true) // a second use might not have been reported
		want("used", 2*time.Minute, false, false)
		want("pair", 2*time.Minute, false, true)
		for _, name := range []fsm.KeyName{"written", "used"} {
			page, err := first.vault.Dependants.List(w.ctx(), w.admin, uses.DependantsQuery{Name: name})
			w.must(err)
			if writes := page.Versions[0].Remainder.Writes; writes != 1 {
				t.Errorf("%s: %d of the lost node's 1 write are counted", name, writes)
			}
		}
	})
}
