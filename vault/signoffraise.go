package vault

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// beforeRaise prepares the cluster for a feature level. It can be repeated, and the level is not raised if it fails.
//
// Below fsm.KeptLevel, a sign-off replaces the record of an earlier withdrawal, so only the lifecycle log shows that the version was
// needed. Apply cannot read that log. This node therefore withdraws such sign-offs, and the raise then keeps their versions.
func (v *Vault) beforeRaise(ctx context.Context, level uint32) error {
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
		// CodeState means that something else has withdrawn it meanwhile.
		if r, err := v.Control.Report(ctx, withdrawal); err != nil && r.Code != fsm.CodeState {
			return err
		}
	}
	return nil
}
