package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

// dammed holds every throttled write while a gate is set.
type dammed struct {
	control.Proposer
	gate *atomic.Pointer[chan struct{}]
}

func (d dammed) Throttle(ctx context.Context, size int) (func(), error) {
	if gate := d.gate.Load(); gate != nil {
		select {
		case <-*gate:
		case <-ctx.Done():
		}
	}
	return d.Proposer.Throttle(ctx, size)
}

func TestARestrictionOvertakesThrottledWrites(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var gate atomic.Pointer[chan struct{}]
		w.alter = func(_ *process, c *vault.Config) { c.Proposer = dammed{c.Proposer, &gate} }
		w.create(w.unsealed(3), "pay", hsm.Ed25519)
		follower, open, created := w.followers()[0], make(chan struct{}), make(chan error, 1)
		gate.Store(&open)
		go func() {
			_, _, err := follower.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "bulk", Algorithm: hsm.Ed25519})
			created <- err
		}()
		synctest.Wait()
		_, err := w.change(w.ctx(), follower, request(), "pay", fsm.ActionSuspend)
		w.must(err)
		if len(created) > 0 {
			t.Error("a creation was not throttled")
		}
		close(open)
		w.must(<-created)
	})
}
