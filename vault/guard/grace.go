package guard

import (
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
)

// grace is the lease under which a permission holds without a quorum; the zero Lease if there is none. It follows from the state that gave the permission, so the two fit together.
func (g *Guard) grace(v verdict) lease.Lease {
	if v.req.Op != fsm.OpDecrypt || v.req.PartOf != "" || v.sel.exception || g.cfg.Elapsed == nil { // an exception needs the lifecycle log
		return lease.Lease{}
	}
	held, length := v.state.Graces().Allows(g.cfg.Node, g.cfg.Boot, v.req.Caller.ID, v.class)
	if held == nil || g.graceEnded.Load() || g.cfg.Disputed != nil && g.cfg.Disputed() {
		return lease.Lease{}
	}
	return lease.For(graceClock{g, held}, length)
}

// EndGrace returns when no later check rests on a grace.
func (g *Guard) EndGrace() { g.graceEnded.Store(true) }

// graceClock tells the time since a grace was asked for. Serving leases are dropped when a machine's clocks disagree, because new ones come at once. Here none
// may come for a day, so the clock counts that has gone further: a guest that was frozen learns the time by its wall clock.
type graceClock struct {
	guard *Guard
	held  *fsm.Grace
}

// Now implements lease.Clock.
func (c graceClock) Now() time.Duration {
	return max(c.guard.cfg.Elapsed()-c.held.Asked, c.guard.cfg.Now().Sub(c.held.AskedAt.Time()))
}
