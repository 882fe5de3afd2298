package fsm

import (
	"cmp"
	"slices"
)

// RefusalClass tells a client program what to do after a wallet has refused to sign a transaction. The values are part of the API. Apply
// uses nothing in this file.
type RefusalClass string

// The classes of refusals.
const (
	RefusedSignedAlready RefusalClass = "signed-already" // another transaction pays this withdrawal
	RefusedLater         RefusalClass = "later"          // the transfer can be signed after a wait, an approval or a release
	RefusedNever         RefusalClass = "never"          // the request or the rules must change
)

// classify sets the class of a refused transaction. If both a permanent and a temporary refusal apply, it reports the permanent refusal.
// Otherwise a client could be told to retry a duplicate withdrawal, which would be signed once the wallet has forgotten its id.
func (a *Assessment) classify() {
	if a.decision.before == nil || a.Result.Code == CodeInvalid {
		a.Refusal = RefusedNever
		return
	}
	d := a.decision
	d.prepare() // resets d.consumes, which the first evaluation may have narrowed
	final, reused := d.finalRefusal(), d.checkWalletWithdrawalReuse()
	if d.duplicate != nil {
		a.Duplicate = d.duplicate.ID
	}
	switch {
	case d.duplicate != nil && d.repeatsPayments(d.duplicate):
		a.Result, a.Refusal, a.Routine = refused(reused, 0), RefusedSignedAlready, true
	case d.duplicate != nil && final == nil:
		other := d.forbid("withdrawal %s was signed already, with other payments: each withdrawal needs its own id", a.Duplicate)
		a.Result, a.Refusal, a.Routine = refused(other, 0), RefusedNever, d.chain.family.exclusion == byBytes
	// A wallet that is held after a restore gets a temporary refusal even if its rules forbid the transfer, because the restored rules may
	// be corrected before the wallet is released.
	case final == nil, d.duplicate == nil && d.state.Wallets().Held(d.wallet):
		a.Refusal = RefusedLater
	default:
		// Only the message is replaced. The result keeps its code, by which programs recognise a stopped or suspended wallet.
		a.Result.Message, a.Refusal = final.Error(), RefusedNever
		if paused := cmp.Or(d.checkState(), d.checkNotStopped()); paused != nil {
			a.Result.Message += "; also, " + paused.Error()
		}
	}
}

// finalRefusal returns the refusal that waiting cannot cure, or nil if there is none. That refusal would remain even if the wallet were not
// paused and had spent nothing in its current period.
func (d *decision) finalRefusal() error {
	rules := d.checkRules
	if d.op == OpSignRescue {
		rules = d.checkRescue
	}
	err := firstRefusal(d.checkAddressRange, rules)
	if err == nil || slices.Contains([]Code{CodeBudget, CodeLimit}, refused(err, 0).Code) {
		return d.oversized
	}
	return err
}

// signingsOf returns the transfers of the wallet's current period that compete with the transaction of withdrawal u, including that
// transaction's own transfer. Transfers compete if they have the same nonce, inputs or bytes.
func (s *State) signingsOf(u *withdrawal) []signing {
	p, has := s.spends.Get((&spend{Wallet: u.Wallet, Index: u.Spend}).id())
	if !has {
		return nil
	}
	return p.Signings
}

// repeatsPayments reports whether the transfer makes the same payments that were signed earlier under the withdrawal id u, whether alone or
// as part of a batch. The wallet can remember an id for longer than it remembers the payments. In that case the payments are presumed to be
// the same.
func (d *decision) repeatsPayments(u *withdrawal) bool {
	asked, recorded := paymentsFor(u.ID, d.chain.countedPayments(&d.Transfer)), false
	for _, g := range d.state.signingsOf(u) {
		if g.Transfer == d.Transfer.Hash() || len(asked) > 0 && slices.Equal(asked, paymentsFor(u.ID, g.Payments)) {
			return true
		}
		recorded = recorded || u.Last == "" || g.ID == u.Last
	}
	return !recorded
}

// paymentsFor returns the payment with the given withdrawal id, or all payments if none has that id. It clears the fields Withdrawal and
// Own so that results can be compared, because callers can describe the same payment with different values in them.
func paymentsFor(id string, payments []Payment) (all []Payment) {
	if i := slices.IndexFunc(payments, func(p Payment) bool { return p.Withdrawal == id }); i >= 0 {
		payments = payments[i : i+1]
	}
	for _, p := range payments {
		p.Withdrawal, p.Own = "", false
		all = append(all, p)
	}
	return all
}

// LastTransactionOf reports whether a wallet remembers a withdrawal id, and returns the id of the latest transaction that was signed for
// the withdrawal. The transaction id is empty if it was signed at feature level 2, which does not record it.
func (ws Wallets) LastTransactionOf(name KeyName, withdrawal string) (transaction string, remembered bool) {
	u, remembered := ws.state.withdrawals.Get(walletRecordID(name, withdrawal))
	if !remembered {
		return "", false
	}
	return u.Last, true
}

// CompetingTransaction looks for an earlier transaction that makes a different transfer, but has the same nonce as the assessed transaction
// or shares an input with it. It returns that transaction's id, or "" if the wallet's current period has none. It also returns "" if the
// assessed transaction is a cancellation, which competes on purpose.
func (a Assessment) CompetingTransaction() string {
	d := &a.decision
	if d.before == nil || d.Transfer.Kind == KindCancellation || d.Nonce == nil && d.chain.family.exclusion != byInputs {
		return ""
	}
	for _, consumed := range d.Consumes {
		p, has := d.state.windows.consumed.Get(walletRecordID(d.Name, consumed))
		if !has {
			continue
		}
		for _, g := range slices.Backward(p.Signings) {
			if g.Transfer != d.signing.Transfer {
				return g.ID
			}
		}
	}
	return ""
}

// RepeatsTransfer reports whether the wallet has signed the assessed transfer before, with the same nonce, inputs or bytes. Its fee may
// differ. If the wallet remembers only the withdrawal id, the payments are presumed to be the same.
func (a Assessment) RepeatsTransfer() bool {
	return a.decision.known != nil || a.decision.replacedExpiredID != ""
}
