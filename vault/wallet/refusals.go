package wallet

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// refused records why a caller who may sign got no signature. What the rules forbid also counts towards the wallet's stop. A limit that
// is used up does not, because honest clients wait for it and ask again, and neither does any other routine refusal.
func (k *Keeper) refused(ctx context.Context, j job, r Request, why error) error {
	refusal, is := errors.AsType[*control.Refused](why)
	if !is || j.use.Name == "" || refusal.Code == fsm.CodeInvalid {
		return why
	}
	refusal.Routine = j.assessment.Routine
	k.guard.RecordRefusal(ctx, j.use, why)
	count := fsm.RefusalOf(j.use.Name, j.Command.Transfer.Hash(), refusal.Message)
	if j.Command.Transfer.Kind == "" { // no wallet signs it, so it was not decoded
		count.Hash = sha256.Sum256(fmt.Appendf(nil, "%x %x %x %x", r.Transaction, r.TypedData, r.Message, r.PSBT))
	}
	if refusal.Code != fsm.CodeDenied || refusal.Routine || !j.state.Wallets().Counts(count) {
		return why
	}
	// Without this entry the caller learns nothing, or they could probe the rules at no cost while writes fail.
	if _, err := k.plane.WriteRepeatable(ctx, j.use.Caller, count); err != nil {
		return fmt.Errorf("recording the wallet's decision: %w", err)
	}
	return why
}
