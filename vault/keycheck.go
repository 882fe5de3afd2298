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
	if out.Refused == nil && s.KeyWhoseUsesAffect(cmd) != nil {
		// Ignore a node that fails to report its recent uses, as the real command does.
		_ = ks.plane.CollectUses(ctx, cmd)
		if s, err = ks.plane.Current(ctx); err != nil {
			return Tried{}, err
		}
		if why := s.CheckNotInUse(s.KeyRecord(cmd.Name), cmd.Version, ks.plane.Clock.Stamp(ctx)); why != nil {
			out.NeedsOverride = why.Error()
		}
	}
	if out.Refused == nil {
		var then *fsm.State
		then, out.Needs, out.Refused = ks.plane.Try(ctx, s, c, cmd)
		out.Key, _ = then.Key(cmd.Name)
	}
	return out, nil
}
