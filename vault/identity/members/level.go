package members

import (
	"context"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// RaiseFeatureLevel takes the cluster to a feature level, after every node has said that it understands it. Every node must answer: one
// that is down may be of an older release, and would have to stop when it comes back. It returns the level in force and the index of the
// state that has it.
//
// Up to fsm.ServingLevel, one call passes through every level, with a log entry for each. A repeated call continues from the level in
// force, and changes nothing if that is the level asked for or a higher one. Each later level takes a call of its own, because each ends
// the rollback to another release.
func (k *Keeper) RaiseFeatureLevel(
	ctx context.Context, c policy.Principal, id fsm.RequestID, level uint32,
) (inForce uint32, index uint64, err error) {
	if err := k.plane.Authorize(ctx, c, fsm.ActionOf(fsm.RaiseFeatureLevel{}), fsm.Resource{}); err != nil {
		return 0, 0, err
	}
	s := k.plane.State()
	if next := max(s.FeatureLevel()+1, fsm.ServingLevel); level > next && next <= fsm.FeatureLevel {
		return 0, 0, fmt.Errorf("%w: the cluster is at feature level %d, and cannot go to %d in one step; first run: %s",
			control.ErrInvalid, s.FeatureLevel(), level, suggest.Command("conclave level raise %d", next))
	}
	if level > max(s.FeatureLevel(), fsm.FeatureLevel) {
		return 0, 0, fmt.Errorf("%w: feature level %d is too new: node %s understands levels up to %d; upgrade the nodes first",
			control.ErrInvalid, level, k.plane.Node, fsm.FeatureLevel)
	}
	for s.FeatureLevel() < level {
		if err := k.raiseOneLevel(ctx, c, id, s, level); err != nil {
			// The step also fails if another call has taken it first, as a client's earlier attempt on another node may have.
			if current, stale := k.plane.Current(ctx); stale != nil || current.FeatureLevel() == s.FeatureLevel() {
				return 0, 0, err
			}
		}
		s = k.plane.State()
	}
	return s.FeatureLevel(), s.Applied(), nil
}

// raiseOneLevel takes the cluster from the level of s to the next one, on the way to goal. It first checks everything that could stop a
// later step, because the first step already ends the rollback.
func (k *Keeper) raiseOneLevel(ctx context.Context, c policy.Principal, id fsm.RequestID, s *fsm.State, goal uint32) error {
	nodes, err := k.understood(ctx, s, goal)
	if err != nil {
		return err
	}
	cmd := fsm.RaiseFeatureLevel{Level: s.FeatureLevel() + 1, Nodes: nodes}
	// The leader checks its clock too, but only after the preparation, which withdraws sign-offs and holds destructions.
	if err := k.plane.Clock.Fit(ctx); err != nil {
		return err
	}
	if err := k.plane.CheckWrite(ctx, c, id, goal, cmd); err != nil {
		return err
	}
	if k.cfg.BeforeRaise != nil {
		if err := k.cfg.BeforeRaise(ctx, cmd.Level); err != nil {
			return err
		}
	}
	if cmd.Level < goal { // the caller's request id stands for the last step
		id = fsm.RequestID(warrant.NewRequestID(time.Now()))
	}
	if _, err := k.plane.Write(ctx, c, id, goal, cmd); err != nil {
		return err
	}
	if reached := k.plane.State().FeatureLevel(); reached < cmd.Level {
		return fmt.Errorf("%w: request %s was answered before, and the cluster is at feature level %d; use a new request id",
			control.ErrInvalid, id, reached)
	}
	return nil
}

// understood asks every member for the newest level that it understands, which must be at least level.
func (k *Keeper) understood(ctx context.Context, s *fsm.State, level uint32) ([]fsm.NodeLevel, error) {
	var all []fsm.NodeLevel
	answers, _ := k.ask(ctx, s)
	for _, a := range answers {
		if a.Role == unreachable {
			return nil, fmt.Errorf("%w: node %s does not answer (%s), so it may not understand the level; bring it back, or "+
				"remove it (%s)", control.ErrUnavailable, a.ID, a.Error, suggest.Command("conclave node remove %s", a.ID))
		}
		if a.Understands < level {
			return nil, &control.Refused{Code: fsm.CodeUnsupported, Message: fmt.Sprintf(
				"node %s is not known to support feature level %d: upgrade or remove it, and try again", a.ID, level)}
		}
		all = append(all, fsm.NodeLevel{Node: a.ID, Understands: a.Understands})
	}
	return all, nil
}
