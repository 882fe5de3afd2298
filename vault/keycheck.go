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
	// NeedsOverride is the text of fsm.State.NeedsOverride, for a caller who may destroy the key.
	NeedsOverride string
}

// Check tries a change on a copy of the state, for any caller who may see the key. It returns a refusal in
// Tried.Refused rather than as an error, because nobody has attempted the change.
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
	if out.Refused == nil && s.DependsOnUses(cmd) != nil {
		_ = ks.plane.CollectUses(ctx, cmd) // the real command does not wait for a missing node either
		if s, err = ks.plane.Current(ctx); err != nil {
			return Tried{}, err
		}
		if why := s.NeedsOverride(s.KeyRecord(cmd.Name), cmd.Version, ks.plane.Clock.Stamp(ctx)); why != nil {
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
