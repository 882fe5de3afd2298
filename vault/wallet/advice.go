package wallet

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
)

// advised adds to an error what the caller should do next. An error that is no decision about the transaction stays as it is.
func (j job) advised(r Request, err error) error {
	refusal := j.refusal(r, err)
	if refusal.Class == "" {
		return err
	}
	return &control.WalletError{WalletRefusal: refusal, Err: err}
}

func (j job) refusal(r Request, err error) control.WalletRefusal {
	refusal := control.WalletRefusal{Class: j.classOf(err)}
	if refusal.Class == "" {
		return refusal
	}
	ids := []string{j.assessment.Duplicate, r.Withdrawal}
	for _, w := range r.Withdrawals {
		ids = append(ids, w.ID)
	}
	for _, id := range ids {
		if transaction, signed := j.state.Wallets().SignedAs(j.use.Name, id); signed {
			refusal.SignedWithdrawal, refusal.SignedTransaction = id, transaction
			break
		}
	}
	refusal.Advice = j.advice(refusal, err)
	return refusal
}

func (j job) classOf(err error) fsm.RefusalClass {
	refused, isRefusal := errors.AsType[*control.Refused](err)
	switch {
	case j.state == nil, !isRefusal && !errors.Is(err, control.ErrInvalid):
		return ""
	case j.assessment.Refusal != "":
		return j.assessment.Refusal
	case errors.Is(err, errRebuild), j.state.Wallets().Of(j.use.Name).AwaitsDescriptor():
		return fsm.RefusedLater
	case !isRefusal, !j.decoded():
		return fsm.RefusedNever
	}
	switch refused.Code { // the rules allow the transaction
	case fsm.CodeNeedsApproval, fsm.CodeConflict, fsm.CodeBudget, fsm.CodeLimit, fsm.CodeState:
		return fsm.RefusedLater
	case fsm.CodeInvalid, fsm.CodeUnsupported:
		return fsm.RefusedNever
	default:
		return ""
	}
}

// advice is empty where the usual advice for the error's kind is right.
func (j job) advice(refusal control.WalletRefusal, err error) string {
	// A blockhash does not show its age, so the node would sign an expired one, and spend the approval and the limit on it.
	const rebuild = "build it again with a fresh block, and sign that with the same withdrawal id"
	refused, isRefusal := errors.AsType[*control.Refused](err)
	switch {
	case refusal.SignedWithdrawal != "" && refusal.Class != fsm.RefusedLater:
		return suggest.Command("conclave wallet history %s -o wide", j.use.Name) + "   (shows the earlier transaction; look for it on the chain)"
	case errors.Is(err, errRebuild):
		return rebuild
	case refusal.Class != fsm.RefusedLater, refusal.SignedWithdrawal != "", !isRefusal,
		j.state.Wallets().Of(j.use.Name).Account.Chain.Replaces():
		return ""
	case refused.Request != "":
		return fmt.Sprintf("ask an approver to run: %s; this transaction may expire meanwhile, so then %s",
			suggest.Command("conclave request approve %s", refused.Request), rebuild)
	}
	return "this transaction expires soon, so when the wallet can sign, " + rebuild
}

// retryWarnings name what can get a withdrawal paid twice, or not at all.
func (j job) retryWarnings() (all []string) {
	if other := j.assessment.CompetesWith(); other != "" {
		used := "an input"
		if nonce := j.Command.Nonce; nonce != nil {
			used = fmt.Sprint("nonce ", *nonce)
		}
		all = append(all, fmt.Sprintf("%s is used already by another transfer, in transaction %s: the chain executes only one of them",
			used, other))
	}
	if until := j.assessment.RememberedUntil(); !until.IsZero() && j.Expiration.After(until) {
		all = append(all, fmt.Sprintf("the cluster forgets the withdrawal id at %s, before the transaction expires", until))
	}
	return all
}
