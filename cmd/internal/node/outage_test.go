package node

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

func hasOutage(all []alert.Alert) bool {
	return slices.ContainsFunc(all, func(a alert.Alert) bool { return a.Name == alert.NoNodeServes && a.Rule().Severity == alert.Critical })
}

func TestAPowerCutIsCriticalAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.unsealed(3)
		w.kill("n3")
		w.restart("n3")
		w.leader()
		time.Sleep(20 * time.Second) // of the bubble's clock
		if n3 := w.node("n3"); !n3.sealed() || hasOutage(n3.alerts.Raised()) || hasOutage(w.status(n3).Alerts) {
			t.Errorf("one sealed node is taken for an outage: %v", w.status(n3).Alerts)
		}
		for _, id := range w.ids() {
			w.kill(id)
		}
		n1 := w.restart("n1")
		w.restart("n2")
		w.restart("n3")
		w.leader()
		if s := w.status(n1); !hasOutage(s.Alerts) {
			t.Errorf("the first status has %v", s.Alerts)
		}
		w.within(15*time.Second, "the node raises it for its receivers", func() bool { return hasOutage(n1.alerts.Raised()) })
		w.isolate("n1")
		time.Sleep(time.Minute) // of the bubble's clock
		if !hasOutage(n1.alerts.Raised()) {
			t.Error("the loss of the leader clears it")
		}
		w.rejoin("n1")
		w.leader()
		w.unseal(w.ids()...)
		if s := w.status(n1); hasOutage(s.Alerts) {
			t.Errorf("after the unseal: %v", s.Alerts)
		}
	})
}

func TestALostQuorumIsCriticalAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		n1 := w.unsealed(3)
		w.isolate("n1")
		w.within(15*time.Second, "the lease expires", func() bool { return n1.vault.Seal.Ready() != nil })
		if s := w.status(n1); !hasOutage(s.Alerts) {
			t.Errorf("the status has %v", s.Alerts)
		}
		w.rejoin("n1")
	})
}

func TestADrainedNodeIsSealedAfterARestart(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.must(w.reorder(w.ctx(), w.unsealed(3), "n3", members.NodeDrain))
		w.kill("n3")
		n3 := w.restart("n3")
		w.within(15*time.Second, "n3 knows that it is drained", func() bool { return n3.replica.State().DrainedAt("n3") != 0 })
		if w.wellness(n3)[transport.HealthUnsealed] {
			t.Error("it says that it is unsealed")
		}
	})
}

func TestTheFirstUnsealIsAnOutageOnlyIfItIsLate(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		n1 := w.form(1)
		w.genesis(n1)
		w.never(4*time.Minute, "an alert while the custodians finish", n1.raises(alert.NoNodeServes))
		w.within(90*time.Second, "the alert after they have left", n1.raises(alert.NoNodeServes))
	})
}
