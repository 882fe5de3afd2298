package node

import (
	"errors"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// The destruction's date passes while nobody can object. Its wait then starts again, also for nodes that restart and archive their logs.
func TestADestructionWaitsAgainFromTheRaise(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	inWorld(t, func(w *world) {
		c := w.withDays()
		w.level = fsm.ServingLevel - 2
		withDays := w.alter
		w.alter = func(p *process, cfg *vault.Config) { // every event is in an archive at once
			withDays(p, cfg)
			cfg.Shortening.ReadBack = func(limit uint64) uint64 { return limit }
		}
		w.unsealed(3)
		public := c.doom("orders", 10)
		wantWaiting := func(when string) {
			t.Helper()
			w.never(30*time.Second, "the version is destroyed "+when, func() bool {
				return stateOf(w.leader(), "orders", 1) != fsm.StateDestroyScheduled
			})
			s := w.leader().replica.State()
			if stuck := alert.Describe("steps-stuck", alert.Facts{State: s, Now: s.Time()}); stuck != "" {
				t.Errorf("%s: %s", when, stuck)
			}
		}
		c.pass(day)
		// The previous release counts the wait from this raise, and needs its event after a rollback.
		_, err := w.leader().vault.RaiseFeatureLevel(w.ctx(), w.admin, c.request(), fsm.ServingLevel-1)
		w.must(err)
		afterEarlierRaise := size(w.leader())
		c.pass(20 * day)
		wantWaiting("before the raise")
		w.awaitAlert(w.leader(), alert.LevelTooLow)

		raised, err := w.followers()[0].vault.RaiseFeatureLevel(w.ctx(), w.admin, c.request(), fsm.ServingLevel)
		w.must(err)
		if len(raised.Postponed) != 1 || raised.Postponed[0].Key != "orders" {
			t.Fatalf("the raise has postponed %v", raised.Postponed)
		}
		afterRaise := size(w.leader())
		wantWaiting("at the raise")

		c.pass(9 * day)
		wantWaiting("a day early")
		if floor := w.leader().replica.State().Cluster().Floor.Leaf; floor == 0 || floor >= afterEarlierRaise {
			t.Errorf("the log begins at leaf %d, and the earlier raise is before leaf %d", floor, afterEarlierRaise)
		}
		for _, id := range w.ids() {
			w.stop(id)
			w.start(id)
			w.serving(3)
		}
		wantWaiting("after a restart")

		c.pass(day)
		c.destroyed(5*time.Minute, "orders", public)
		w.dropped(afterRaise, "n1", "n2", "n3")
	})
}

// Until the clocks are confirmed, entries get the time at which the cluster stopped. A wait from such a raise would be over at once.
func TestARaiseWaitsForTheClocksToBeConfirmed(t *testing.T) {
	t.Parallel()
	const off = 300 * 24 * time.Hour
	inWorld(t, func(w *world) {
		ahead := w.jumping()
		w.level = 3
		first := w.unsealed(1)
		ahead.Store(int64(off))
		_, err := first.vault.RaiseFeatureLevel(w.ctx(), w.admin, request(), fsm.ServingLevel)
		if level := first.replica.State().FeatureLevel(); !errors.Is(err, control.ErrClock) || level != 3 {
			t.Errorf("the cluster is at level %d: %v", level, err)
		}
	})
}
