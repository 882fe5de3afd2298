package vault

import (
	"context"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// retirer applies the retirements of folders, and their cancellations, while this node leads. It needs no key, so it also works on a sealed
// node. It runs beside the scheduler, so that neither waits for the other's backlog.
type retirer struct {
	plane *control.Plane
	wake  chan struct{}
}

func (rt *retirer) published(s *fsm.State) {
	if len(s.Cluster().Retirements) == 0 {
		return
	}
	select {
	case rt.wake <- struct{}{}:
	default:
	}
}

func (rt *retirer) run(ctx context.Context) error {
	for {
		for len(rt.plane.State().Cluster().Retirements) > 0 {
			began, rest := time.Now(), lookForDue // without progress, this node may yet become the leader
			if rt.continueEach(ctx) {
				rest = min(time.Since(began), lookForDue) // every node applies each step, so leave half of the time to other calls
			}
			select {
			case <-time.After(rest):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		select {
		case <-rt.wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// continueEach proposes one step of each retirement, and reports whether any has advanced. Taking turns keeps a large folder from delaying
// a cancellation. Only one entry is under way at a time, so other writes wait for at most one step.
func (rt *retirer) continueEach(ctx context.Context) (advanced bool) {
	if ctx.Err() != nil || rt.plane.ReadyToLead(ctx) != nil {
		return false
	}
	for _, r := range rt.plane.State().Cluster().Retirements {
		if !r.Cancels && rt.plane.Room.Left() != nil { // it logs an event for each version
			continue
		}
		s := rt.plane.State()
		step := s.Schedule().NextRetirementStep(r, max(s.Time(), rt.plane.Clock.Stamp(ctx)), policy.RetirementPermits(s, r))
		// A refusal means that a former leader's step or a cancellation came first. An error means that this node no longer leads, or
		// that the step has a bug, which Propose logs. In each case the next round starts from the stored position.
		result, err := rt.plane.Propose(ctx, step)
		advanced = advanced || (err == nil && result.Code == fsm.CodeOK)
	}
	return advanced
}
