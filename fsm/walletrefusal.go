package fsm

import (
	"cmp"
	"slices"
)

// RefusalClass tells a program what to do about a transaction that a wallet has not signed. The values are part of the API. Nothing in
// this file is used by Apply.
type RefusalClass string

// The classes of refusals.
const (
	RefusedSignedAlready RefusalClass = "signed-already" // another transaction pays this withdrawal
	RefusedLater         RefusalClass = "later"          // the transfer can be signed after a wait, an approval or a release
	RefusedNever         RefusalClass = "never"          // the request or the rules must change
)

// classify reports a final refusal in preference to a temporary refusal. If a duplicate withdrawal were told to
// wait, it would be signed once its id is forgotten.
func (a *Assessment) classify() {
	if a.decision.before == nil || a.Result.Code == CodeInvalid {
		a.Refusal = RefusedNever
		return
	}
	d := a.decision
	d.prepare() // undoes what the first pass has narrowed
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
	case final == nil, d.duplicate == nil && d.state.Wallets().Held(d.wallet): // restored rules may be corrected before the release
		a.Refusal = RefusedLater
	default: // the code stays, because programs recognise a stopped or suspended wallet by it
		a.Result.Message, a.Refusal = final.Error(), RefusedNever
		if paused := cmp.Or(d.checkState(), d.checkNotStopped()); paused != nil {
			a.Result.Message += "; also, " + paused.Error()
		}
	}
}

// finalRefusal is the refusal that would remain if the wallet were not paused and its window were empty; nil if there is none.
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

// signingsOf returns the transfers inside the window that share the withdrawal's nonce, inputs or bytes.
func (s *State) signingsOf(u *withdrawal) []signing {
	p, has := s.spends.Get((&spend{Wallet: u.Wallet, Index: u.Spend}).id())
	if !has {
		return nil
	}
	return p.Signings
}

// repeatsPayments reports whether the transfer has the same payments that the withdrawal id was signed for, alone or in
// any batch. An id can outlast the record of its payments, and the payments are then presumed to be the same.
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

// paymentsFor returns the payment with the given withdrawal id, or all payments if none has that id. It clears
// Withdrawal and Own, which depend on what the caller has said.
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

// LastTransactionOf reports whether a wallet remembers a withdrawal id, and returns the id of its latest transaction. Feature level 2 does
// not record that id.
func (ws Wallets) LastTransactionOf(name KeyName, withdrawal string) (transaction string, remembered bool) {
	u, remembered := ws.state.withdrawals.Get(walletRecordID(name, withdrawal))
	if !remembered {
		return "", false
	}
	return u.Last, true
}

// CompetingTransaction returns the id of a transaction for another transfer that has the same nonce or shares an input, or
// "" if the window has no such transaction. A cancellation competes on purpose, so it is not reported.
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
