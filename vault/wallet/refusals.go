package wallet

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
)

// refused records why a caller who may sign got no signature, and returns the error for that caller.
func (k *Keeper) refused(ctx context.Context, j job, r Request, why error) error {
	refusal, is := errors.AsType[*control.Refused](why)
	if !is || j.use.Op == "" || refusal.Code == fsm.CodeInvalid {
		return j.advised(r, why)
	}
	refusal.Routine = j.assessment.Routine
	k.guard.RecordRefusal(ctx, j.use, why)
	if count, counts := j.towardsStop(r, refusal); counts {
		// Without this entry the caller learns nothing, or they could probe the rules at no cost while writes fail.
		if _, err := k.log.WriteRepeatable(ctx, j.use.Caller, count); err != nil {
			return fmt.Errorf("recording the wallet's decision: %w", err)
		}
	}
	return j.advised(r, why)
}

// refusedAtCommit explains a refusal of the state machine, which the guard has recorded. Another delivery of the withdrawal may have
// overtaken this one, and Apply names a full limit before a duplicate, so the node assesses the request again.
func (k *Keeper) refusedAtCommit(ctx context.Context, j job, r Request, why error) error {
	s, err := k.present(ctx)
	if err != nil {
		return err
	}
	if j, err = k.prepare(s, j.use.Caller, fsm.OpSignTransfer, r); err != nil {
		return why
	}
	if a := j.assessment; a.Result.Code != fsm.CodeOK {
		why = &control.Refused{Code: a.Result.Code, Message: a.Result.Message, Routine: a.Routine}
	}
	return j.advised(r, why)
}

// towardsStop returns the command that counts what the rules forbid. A limit that is used up does not count, because honest clients
// wait for it and ask again, and neither does a routine refusal.
func (j job) towardsStop(r Request, refusal *control.Refused) (_ fsm.CountRefusal, counts bool) {
	if refusal.Code != fsm.CodeDenied || j.assessment.Routine {
		return fsm.CountRefusal{}, false
	}
	count := fsm.NewCountRefusal(j.use.Name, j.intentHash(r), refusal.Message)
	return count, j.state.Wallets().Counts(count)
}

// intentHash is equal for requests that differ only in their block, nonce, inputs or fee. On a chain without replacements, a withdrawal
// id names one attempt, so it is left out too.
func (j job) intentHash(r Request) [32]byte {
	transfer := j.Command.Transfer
	if !j.account.family.Replaces() {
		r.Withdrawal, transfer.Withdrawal, transfer.Payments = "", "", slices.Clone(transfer.Payments)
		for i := range transfer.Payments {
			transfer.Payments[i].Withdrawal = ""
		}
	}
	if j.decoded() && len(r.TypedData) == 0 { // the transfer of a typed message has its digest, which covers the nonce
		return transfer.Hash()
	}
	intent := j.account.Intent(r)
	if intent == nil {
		intent = slices.Concat(r.Transaction, r.TypedData, r.Message, r.PSBT)
	}
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %x", r.Path, r.Withdrawal, intent))
}
