package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Tried is the outcome of a dry run of a change to a key.
type Tried struct {
	Refused error
	Needs   fsm.Needs
	Key     fsm.Key
	Index   uint64
	// NeedsOverride explains why the key cannot be destroyed without an override (see fsm.State.CheckNotInUse). It is set only for a caller
	// who has the right to destroy the key.
	NeedsOverride string
	// NeedsUnneeded explains why the destruction needs a sign-off or fsm.ChangeKey.Unneeded (see fsm.State.CheckUnneeded). It is set for the
	// same callers.
	NeedsUnneeded string
}

// Change changes the state of a key, or of one of its versions.
func (ks *Keys) Change(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.ChangeKey) (fsm.Key, uint64, error) {
	return ks.Order(ctx, c, id, cmd.Name, cmd)
}

// usesCanRefuse reports whether uses that the nodes have not reported yet could get a change refused. The console makes a dry run for each
// view of a key, which should not wait for a dead node without need.
func usesCanRefuse(s *fsm.State, cmd fsm.ChangeKey) bool {
	k := s.KeyWhoseUsesAffect(cmd)
	return k != nil && (!cmd.Unneeded || s.Classes().Record(k.Class).ProtectInUse != 0)
}

// Check makes a dry run of a change to a key, on a copy of the state. Any caller who may see the key can ask. If the change would be
// refused, Check returns the reason in Tried.Refused and not as an error, because nobody has really attempted the change.
func (ks *Keys) Check(ctx context.Context, c policy.Principal, cmd fsm.ChangeKey) (Tried, error) {
	s, err := ks.plane.CurrentFor(ctx, c, fsm.ListKeys, fsm.Resource{})
	if err == nil {
		_, _, err = ks.plane.Key(ctx, c, cmd.Name)
	}
	if err == nil && cmd.Action == "" {
		err = fmt.Errorf("%w: name an action", control.ErrInvalid)
	}
	if err != nil {
		return Tried{}, err
	}
	out := Tried{Refused: policy.Authorize(s, c, fsm.ActionOf(cmd), s.Concerned(cmd)), Index: s.Applied()}
	if out.Refused == nil && usesCanRefuse(s, cmd) {
		// Ignore a node that fails to report its recent uses, as the real command does.
		_ = ks.plane.CollectUses(ctx, cmd)
		if s, err = ks.plane.Current(ctx); err != nil {
			return Tried{}, err
		}
		k, now := s.KeyRecord(cmd.Name), ks.plane.Clock.Stamp(ctx)
		if why := s.CheckNotInUse(k, cmd.Version, now); why != nil {
			out.NeedsOverride = why.Error()
		}
		if why := s.CheckUnneeded(k, cmd.Version, now); why != nil && !cmd.Unneeded && !cmd.IfFinished && !cmd.UnlessKept {
			out.NeedsUnneeded = why.Error()
		}
	}
	if out.Refused == nil {
		var then *fsm.State
		then, out.Needs, out.Refused = ks.plane.Try(ctx, s, c, cmd)
		out.Key, _ = then.Key(cmd.Name)
	}
	return out, nil
}
