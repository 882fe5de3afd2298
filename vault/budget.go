package vault

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
)

// maxReserve bounds how long an operation waits for more of a use budget; another node may have some in hand.
const maxReserve = control.MaxCatchUp

// budgets is the cluster's side of what keys were used for and how much more they may be: the guard counts, here it is told, reserved and given back.
type budgets struct {
	plane     *control.Plane
	guard     *guard.Guard
	drained   uint64      // order by which this node last gave back what it had in reserve; only react touches it
	recording atomic.Bool // that uses are recorded is on its way into the log
}

// react gives everything back once this node has applied an order to drain, and makes the leader say, as soon as there can be keys, that uses are recorded
// from now on.
func (b *budgets) react(s *fsm.State) {
	if at := s.DrainedAt(b.plane.Node); at > b.drained && b.plane.Background(b.giveBack) {
		b.drained = at
	}
	if s.Cluster().MasterGeneration == 0 || !s.Ledger().Since().IsZero() || !b.plane.Leads() {
		return
	}
	b.plane.Once(&b.recording, func(ctx context.Context) {
		if err := b.plane.Tell(ctx, fsm.RecordUse{Node: b.plane.Node}); err != nil && ctx.Err() == nil {
			b.plane.Logger.Info("that uses are recorded is not in the log yet", "err", err)
		}
	})
}

// reserve is the guard's way to more of a budget.
func (b *budgets) reserve(ctx context.Context, r fsm.ReserveUse) error {
	ctx, cancel := b.plane.WithWriteTimeout(ctx, b.plane.Patience(maxReserve, control.ConnectTrips))
	defer cancel()
	err := b.plane.Tell(ctx, r)
	if refused, ok := errors.AsType[*control.Refused](err); err == nil || ok && refused.Code == fsm.CodeBudget {
		return err
	}
	return fmt.Errorf("%w: no more uses could be reserved of the key's usage limit: %w", guard.ErrUnavailable, err)
}

// returnTime bounds how long a node that ends waits to give back what it has in reserve. What it cannot give back counts as spent.
const returnTime = 2 * time.Second

// run sweeps, and gives everything back in the end: clients are gone then, and the consensus is still there.
func (b *budgets) run(ctx context.Context) error {
	tick := time.NewTicker(guard.SweepEvery)
	defer tick.Stop()
	dead := map[fsm.NodeID]bool{}
	for {
		select {
		case <-tick.C:
			if err := b.sweep(ctx); err != nil && ctx.Err() == nil {
				b.plane.Logger.Debug("what was used is not recorded yet", "err", err)
			}
			b.lapseDead(ctx, dead)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.WithoutCancel(ctx), b.plane.Patience(returnTime, control.ConnectTrips))
			defer cancel()
			b.giveBack(last)
			return ctx.Err()
		}
	}
}

func (b *budgets) sweep(ctx context.Context) error {
	if !b.plane.State().Initialised() {
		return nil
	}
	ctx, cancel := b.plane.WithWriteTimeout(ctx, guard.SweepEvery)
	defer cancel()
	return b.guard.Sweep(ctx, b.plane.Now(), b.plane.Tell)
}

func (b *budgets) giveBack(ctx context.Context) {
	if err := b.guard.Return(ctx, b.plane.Tell); err != nil {
		b.plane.Logger.Info("reserved uses were not returned to the budgets and count as spent", "err", err)
	}
}

// lapseDead ends, as leader, what nodes have in reserve that gossip believes to be dead, so that it does not count in the budgets'
// next windows. Gossip only says when to try: it is a restriction, and a node that lives loses its reserve and nothing else.
func (b *budgets) lapseDead(ctx context.Context, done map[fsm.NodeID]bool) {
	if !b.plane.Leads() {
		clear(done)
		return
	}
	s := b.plane.State()
	for _, n := range s.Nodes() {
		if n.ID == b.plane.Node || b.plane.Peers.Gossip(n.ID) != "dead" {
			delete(done, n.ID)
			continue
		}
		if done[n.ID] || !s.Ledger().HoldsReserve(n.ID) {
			continue
		}
		done[n.ID] = b.plane.Background(func(ctx context.Context) {
			if _, err := b.plane.Commit(ctx, fsm.LapseUse{Node: n.ID}); err != nil && ctx.Err() == nil {
				b.plane.Logger.Info("the reserve of a dead node is not ended yet", "node", n.ID, "err", err)
			}
		})
	}
}
