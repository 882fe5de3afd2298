package vault

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
)

// These functions are for tests that need a cluster, which only the external test package can import.

// PrepareRenewal is what the scheduler does before it proposes a renewal.
func (v *Vault) PrepareRenewal(ctx context.Context, d fsm.Due) error {
	_, err := v.due.renewalCommand(ctx, v.Control.State(), d)
	return err
}

// MayTakeOver is what the scheduler asks before it proposes an activation.
func (v *Vault) MayTakeOver(ctx context.Context, d fsm.Due) error {
	return v.due.checkMayTakeOver(ctx, v.Control.State(), d)
}
