package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// barriers counts them.
type barriers struct {
	control.Proposer
	n *atomic.Int64
}

func (b barriers) Barrier(ctx context.Context) error {
	b.n.Add(1)
	return b.Proposer.Barrier(ctx)
}

// TestFollowersAreToldOfARestrictionAtOnce: it does not wait for the next entry or the next period, and costs no entry to tell them.
func TestFollowersAreToldOfARestrictionAtOnce(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		var n atomic.Int64
		w.alter = func(_ *process, c *vault.Config) { c.Proposer = barriers{c.Proposer, &n} }
		first := w.unsealed(3)
		w.create(first, "pay", hsm.Ed25519)
		time.Sleep(2 * waitTime) // of the bubble's clock: long after the election
		leader, before := w.leader(), n.Load()
		for what, restrict := range map[string]func() error{
			"a key, for which there are fences": func() error {
				_, err := w.change(w.ctx(), leader, request(), "pay", fsm.ActionSuspend)
				return err
			},
			"a node, for which there are none": func() error { return w.reorder(w.ctx(), leader, w.followers()[0].id, members.NodeDrain) },
		} {
			time.Sleep(time.Second) // nothing else is under way
			began := time.Now()
			w.must(restrict())
			if took := time.Since(began); took > 10*time.Millisecond {
				t.Errorf("%s: acknowledged after %s", what, took)
			}
		}
		if got := n.Load() - before; got != 0 {
			t.Errorf("%d barriers", got)
		}
	})
}
