package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// prepareFeatureLevelRaise prepares the cluster for a raise of its feature level. It is safe to repeat. If it fails, the level is not
// raised.
//
// Only the raise to fsm.KeptLevel needs preparation. A sign-off states that a key version is no longer needed, and is withdrawn if the
// version is then used. Below that level, a second sign-off erases the withdrawal from the state, so only the lifecycle log still shows
// that the version was needed. Apply cannot read that log. This node therefore finds such sign-offs and withdraws them, and the raise then
// marks their versions as kept.
func (v *Vault) prepareFeatureLevelRaise(ctx context.Context, level uint32) error {
	s, err := v.Control.Current(ctx)
	if err != nil || level != fsm.KeptLevel || s.FeatureLevel() != level-1 {
		return err
	}
	var withdrawals []fsm.WithdrawSignOff
	found := map[fsm.WithdrawSignOff]bool{}
	for data, err := range v.Backups.events(ctx, s.Cluster().Floor.Leaf, s.Tree().Size) {
		var e fsm.Event
		if err == nil {
			e, err = fsm.DecodeEvent(data)
		}
		if err != nil {
			return fmt.Errorf("%w: node %s could not search its lifecycle log for withdrawn sign-offs; try again, with a longer "+
				"--timeout or on another node: %w", control.ErrUnavailable, v.Control.Node, err)
		}
		if withdrawal, overruled := s.FindOverrulingSignOff(e); overruled && !found[withdrawal] {
			found[withdrawal] = true
			withdrawals = append(withdrawals, withdrawal)
		}
	}
	for _, withdrawal := range withdrawals {
		// CodeState is not a failure here: it means that the sign-off has already been withdrawn.
		if r, err := v.Control.Report(ctx, withdrawal); err != nil && r.Code != fsm.CodeState {
			return err
		}
	}
	return nil
}
