package wallet

import (
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// advised adds to an error what the caller should do next. An error that is no decision about the transaction stays as it is.
func (j job) advised(r Request, err error) error {
	refusal := j.refusal(r, err)
	if refusal.Class == "" {
		return err
	}
	return &control.WalletError{WalletRefusal: refusal, Err: err}
}

// refusedEarly classifies an error from before a wallet's rules were read, if the request is at fault. A missing right, an unknown
// sender and a destroyed wallet get no class: the caller may be repeating a call that was signed, and cannot be told so.
func refusedEarly(s *fsm.State, c policy.Principal, action fsm.Action, r Request, err error) error {
	malformed := errors.Is(err, control.ErrInvalid) || errors.As(err, new(*control.Refused))
	noWallet := r.Name != "" && (errors.Is(err, guard.ErrNotFound) || errors.Is(err, guard.ErrWrongKey)) // names are never reused
	if !malformed && !noWallet {
		return err
	}
	refusal, ids := control.WalletRefusal{Class: fsm.RefusedNever}, withdrawalIDs(r)
	// The request has not been checked, and no transaction pays more withdrawals than this.
	ids = ids[:min(len(ids), 1+fsm.MaxPayments)]
	// Without a name, the request may have meant any of the caller's wallets.
	for w := range s.Wallets().All("") {
		if (r.Name != "" && r.Name != w.Key) || policy.Authorize(s, c, action, s.OfKey(w.Key)) != nil {
			continue
		}
		if refusal.SignedWithdrawal, refusal.SignedTransaction = signedBefore(s, w.Key, ids); refusal.SignedWithdrawal != "" {
			break
		}
	}
	return &control.WalletError{WalletRefusal: refusal, Err: err}
}

func withdrawalIDs(r Request) []string {
	ids := []string{r.Withdrawal}
	for _, w := range r.Withdrawals {
		ids = append(ids, w.ID)
	}
	return ids
}

// signedBefore returns the first of the withdrawal ids that a wallet remembers, and the id of its latest transaction.
func signedBefore(s *fsm.State, wallet fsm.KeyName, ids []string) (withdrawal, transaction string) {
	for _, id := range ids {
		if transaction, signed := s.Wallets().LastTransactionOf(wallet, id); signed {
			return id, transaction
		}
	}
	return "", ""
}

func (j job) refusal(r Request, err error) control.WalletRefusal {
	if early, is := errors.AsType[*control.WalletError](err); is {
		return early.WalletRefusal
	}
	refusal := control.WalletRefusal{Class: j.classOf(err)}
	if refusal.Class == "" {
		return refusal
	}
	ids := append([]string{j.assessment.Duplicate}, withdrawalIDs(r)...)
	refusal.SignedWithdrawal, refusal.SignedTransaction = signedBefore(j.state, j.use.Name, ids)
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
	if other := j.assessment.CompetingTransaction(); other != "" {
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
