package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keyuse"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
)

// throttled is a token that is busy whenever turnsAway says so about an operation.
type throttled struct {
	hsm.Token
	keyuse.Port
	turnsAway func(operation string) bool
}

func (d throttled) ImportMaster(ctx context.Context, m *hsm.Master, keep *hsm.Persistence) error {
	if d.turnsAway("import") {
		return hsm.ErrBusy
	}
	return d.Token.ImportMaster(ctx, m, keep)
}

func (d throttled) Open(ctx context.Context, k hsm.WrappedKey) (keyuse.Key, error) {
	if d.turnsAway("open") {
		return nil, hsm.ErrBusy
	}
	return d.Port.Open(ctx, k)
}

func (d throttled) BeginRewrap(ctx context.Context, from, to *hsm.Master) (hsm.Rewrapping, error) {
	if d.turnsAway("begin") {
		return nil, hsm.ErrBusy
	}
	r, err := d.Token.(hsm.Rewrapper).BeginRewrap(ctx, from, to)
	return throttledRewrapping{r, d.turnsAway}, err
}

type throttledRewrapping struct {
	hsm.Rewrapping
	turnsAway func(operation string) bool
}

func (r throttledRewrapping) Rewrap(ctx context.Context, k hsm.WrappedKey) (hsm.WrappedKey, error) {
	if r.turnsAway("rewrap") {
		return hsm.WrappedKey{}, hsm.ErrBusy
	}
	return r.Rewrapping.Rewrap(ctx, k)
}

// rotateThrottled begins a rotation of 21 keys. From then on, turnsAway decides about each operation of each node's token.
func (w *world) rotateThrottled(turnsAway func(node fsm.NodeID, operation string) bool) (same func(*process)) {
	w.t.Helper()
	var begun atomic.Bool
	w.alter = func(p *process, c *vault.Config) {
		d := throttled{p.token, p.token, func(operation string) bool { return begun.Load() && turnsAway(p.id, operation) }}
		c.Token, c.Keys = d, guard.KeysOf(d)
	}
	w.create(w.unsealed(3), "k", hsm.ECDSAP256)
	same = w.stock(20)
	begun.Store(true)
	change := custodian.Change{NewMaster: true, Reason: "test"}
	w.must(w.changesWith(custodian.Options{Script: true, NoWait: true}, change, w.holders()...))
	return same
}

// finishesWithoutBlame waits for the last key. Until then, no node may be sealed, or report trouble with its token or a key.
func (w *world) finishesWithoutBlame() {
	w.t.Helper()
	w.within(time.Minute, "all keys are rewrapped", func() bool {
		for _, p := range w.live() {
			if said := p.vault.Seal.RotationTrouble(); said != "" {
				w.t.Fatalf("%s says: %s", p.id, said)
			}
		}
		return stepOf(w.node("n1")) == fsm.StepBackup
	})
	w.reaches(fsm.StepBackup, time.Minute)
}

func TestARotationOutlastsBusyDevices(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, percent := range []int64{5, 10, 30} {
		inWorld(t, func(w *world) {
			calls := map[string]*atomic.Int64{}
			for _, operation := range []string{"import", "begin", "rewrap"} {
				calls[operation] = new(atomic.Int64)
			}
			same := w.rotateThrottled(func(_ fsm.NodeID, operation string) bool {
				return calls[operation] != nil && (calls[operation].Add(1)-1)*percent%100 < percent // the first one, too
			})
			w.finishesWithoutBlame()
			for _, p := range w.live() {
				same(p)
			}
		})
	}
}

// The old form of a key is gone once it is rewrapped, so a busy node's test of the new form is waited for.
func TestARotationWaitsForANodeThatIsTooBusyToTryKeys(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	inWorld(t, func(w *world) {
		var turnedAway atomic.Int32
		const often = 5
		same := w.rotateThrottled(func(node fsm.NodeID, operation string) bool {
			return node == "n3" && operation == "open" && turnedAway.Add(1) <= often
		})
		w.finishesWithoutBlame()
		if n := turnedAway.Load(); n < often+21 {
			t.Errorf("n3 was asked to open %d keys, and turned %d away", n, often)
		}
		same(w.node("n3"))
	})
}
