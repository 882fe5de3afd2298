package access

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
)

// WithReason runs an operation and, if it has to wait for approval, gives its request the caller's reason. A request keeps its first one.
func (k *Keeper) WithReason(ctx context.Context, c policy.Principal, reason string, operation func() error) error {
	if reason == "" {
		return operation()
	}
	if err := fsm.ValidReason(reason); err != nil {
		return invalid(err)
	}
	// Requests for approval are opened at every feature level, for example to remove a node before the raise.
	if err := k.plane.AtLevel(ctx, func(s *fsm.State) fsm.Result {
		return s.Requires(fsm.DeedOf(fsm.ExplainRequest{}).Level(), "a reason for approvers")
	}); err != nil {
		return err
	}
	err := operation()
	waits, is := errors.AsType[*control.Refused](err)
	if !is || waits.Code != fsm.CodeNeedsApproval {
		return err
	}
	if r := k.plane.State().Approvals().Request(waits.Request); r != nil && r.Explanation != "" { // an application that polls writes nothing
		return err
	}
	_, failed := k.plane.OrderOnce(ctx, c, fsm.ExplainRequest{ID: waits.Request, Reason: reason})
	if refused, is := errors.AsType[*control.Refused](failed); failed != nil && (!is || refused.Code != fsm.CodeExists) {
		return fmt.Errorf("%w; your reason may not have been stored, so repeat the command", err)
	}
	return err
}
