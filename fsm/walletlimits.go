package fsm

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
)

// part is a subtotal of what was spent under a limit, with its own cap. A subtotal counts the payments that needed no approvers, the
// payments of one client, or the payments to one destination. The state keeps a subtotal only if the Limit sets the matching field:
// WithoutApproval, PerClient or PerDestination.
type part struct {
	suffix  string // the subtotal's id is the id of the limit's total followed by this suffix
	cap     Decimal
	words   string // describes the subtotal after an amount in a message, such as "without approvers"
	soft    bool   // if true, exceeding the cap needs approvers; if false, it gets the transfer refused
	routine bool   // exceeding the cap is no sign of misuse; see Assessment.Routine
}

// parts lists the subtotals of the limit that the payment p counts against, in addition to the limit's own total. g is the signed transfer
// that contains the payment.
func (l *Limit) parts(g *signing, p Payment) (all []part) {
	if l.WithoutApproval != "" && !g.approved() {
		all = append(all, part{suffix: " unapproved", cap: l.WithoutApproval, words: "without approvers", soft: true})
	}
	if l.PerClient != "" && g.By != "" {
		all = append(all, part{suffix: " by " + string(g.By), cap: l.PerClient, words: "for " + string(WhoOf(g.By))})
	}
	if l.PerDestination != "" {
		all = append(all, part{suffix: " to " + p.To, cap: l.PerDestination, words: "to " + p.To, routine: true})
	}
	return all
}

// sameParts reports whether two limits keep the same kinds of subtotal: without approval, for each client and for each destination.
func (l *Limit) sameParts(o *Limit) bool {
	has := func(l *Limit) [3]bool {
		return [3]bool{l.WithoutApproval != "", l.PerClient != "", l.PerDestination != ""}
	}
	return has(l) == has(o)
}

// approved reports whether the wallet's approvers have agreed to the transfer.
func (g *signing) approved() bool { return g.Approval != nil && g.Approval.Wallet }

// tally holds the intermediate results while a transaction is checked against the limits that apply to it.
type tally struct {
	*decision
	// These maps hold amounts by the id of a running total. own is what the transaction alone would add. was and next are what its spend
	// (the set of transactions that replace each other) counts before and after the transaction joins it.
	own, was, next                       map[string]*big.Int
	forbidden, exhausted, routineRefusal error
}

// checkLimits checks the transaction's payments and fee against the wallet's limits. If there are several reasons to refuse, it prefers a
// reason that is permanent under these rules to a limit that is only used up for now.
func (d *decision) checkLimits() error {
	if d.Transfer.Kind == KindMessage {
		return nil
	}
	touched, err := d.touchedLimits()
	if err != nil {
		return err
	}
	t := tally{decision: d, own: d.signing.charges(d.wallet, d.chain), was: d.before.charges(d.wallet),
		next: d.spendAfterSigning().charges(d.wallet)}
	for _, l := range touched {
		id := d.wallet.totalID(d.chain.ChainID, l)
		t.check(l, id, "to "+l.describeDestinations())
		t.checkParts(l, id)
		d.limits = append(d.limits, d.chain.limitUse(l, id, t.total))
		t.forbidden = cmp.Or(t.forbidden, d.checkConfirmations(l))
	}
	if fees, id := d.chain.Fees, d.wallet.totalID(d.chain.ChainID, nil); d.Size > 0 {
		t.check(&Limit{Asset: d.chain.coin().Symbol, PerTransaction: fees.PerTransaction, PerPeriod: fees.PerPeriod}, id, "in fees")
		d.limits = append(d.limits, d.chain.limitUse(nil, id, t.total))
	}
	d.routine = t.routineRefusal != nil && cmp.Or(t.forbidden, t.exhausted) == nil
	return cmp.Or(t.forbidden, t.exhausted, t.routineRefusal)
}

// total returns the value that the running total with the given id would have after the transaction.
func (t *tally) total(id string) *big.Int {
	n := new(big.Int).Add(t.state.windows.total(id), cmp.Or(t.next[id], new(big.Int)))
	return n.Sub(n, cmp.Or(t.was[id], new(big.Int)))
}

func (t *tally) check(l *Limit, id, what string) {
	a, _ := t.chain.assetNamed(l.Asset)
	own, total, period := t.own[id], t.total(id), t.wallet.Rules.Period
	if above := l.PerTransaction.exceededBy(own, a.Decimals); above && t.mayExceedFeeLimit() {
		t.requireApprovers("this outbids what the wallet has signed, and exceeds the limit on one transaction's fee")
	} else if above {
		t.forbidden = cmp.Or(t.forbidden, t.forbid("%s %s is more than the limit of %s per transaction", a.format(own), what, l.PerTransaction))
	}
	if l.PerPeriod.exceededBy(total, a.Decimals) {
		refusal := t.errOverBudget(id, a, l.PerPeriod, what)
		// A cancellation or revocation pays only a fee, so the limit on fees is the only limit that it can exceed here.
		t.exhausted = cmp.Or(t.exhausted, t.refuseUnlessCancelOrRevoke("the period's limit on fees", refusal))
	}
	switch {
	case t.wasAllowedWithoutApproval():
	case l.ApprovalAbove.exceededBy(own, a.Decimals):
		t.requireApprovers(fmt.Sprintf(causeAmount, l.ApprovalAbove, l.Asset))
	case l.ApprovalAfter.exceededBy(total, a.Decimals):
		t.requireApprovers(fmt.Sprintf(causeTotal, what, l.ApprovalAfter, l.Asset, period))
	}
}

func (t *tally) checkParts(l *Limit, id string) {
	a, _ := t.chain.assetNamed(l.Asset)
	for _, p := range t.payments {
		if t.chain.limitOf(p) != l {
			continue
		}
		for _, part := range l.parts(&t.signing, p) {
			switch id := id + part.suffix; {
			case !part.cap.exceededBy(t.total(id), a.Decimals):
			case part.routine:
				t.routineRefusal = cmp.Or(t.routineRefusal, t.errOverBudget(id, a, part.cap, part.words))
			case !part.soft:
				t.exhausted = cmp.Or(t.exhausted, t.errOverBudget(id, a, part.cap, part.words))
			case !t.wasAllowedWithoutApproval():
				t.requireApprovers(fmt.Sprintf(causeTotal, part.words, part.cap, l.Asset, t.wallet.Rules.Period))
			}
		}
	}
}

func (t *tally) errOverBudget(id string, a Asset, limit Decimal, what string) error {
	err := refuse(CodeBudget, "wallet %s cannot spend %s %s now: it has spent %s of its limit of %s in the last %s",
		t.Name, a.format(t.own[id]), what, decimalOf(t.state.windows.total(id), a.Decimals), limit, t.wallet.Rules.Period)
	if t.oversized == nil && limit.exceededBy(t.own[id], a.Decimals) && !t.cancelsOrRevokes() {
		t.oversized = fmt.Errorf("%w; this amount alone is above the limit, so waiting does not help", err)
	}
	return err
}

// wasAllowedWithoutApproval reports whether the wallet's current rules have already allowed this transfer without the wallet's approvers.
// Signing the transfer again with a higher fee then needs no approval either, however much the wallet has spent since.
func (d *decision) wasAllowedWithoutApproval() bool {
	// The earlier payments were not counted if the earlier transaction was treated as a cancellation.
	counted := d.known != nil && len(d.known.Payments) == len(d.payments)
	return counted && d.known.Rules == d.wallet.Revision && !d.known.approved()
}

// touchedLimits lists the limits that the transaction's payments count against. It refuses a payment that no limit allows.
func (d *decision) touchedLimits() (all []*Limit, _ error) {
	for _, p := range d.payments {
		a, listed := d.chain.asset(p.Token)
		l := d.chain.limitOf(p)
		_, open := d.findAllowance(d.state, p)
		switch {
		case p.revokes() && (listed || open):
			// Revoking an allowance needs no limit, provided that the token is listed in the rules or the allowance is on record. On any
			// other contract, the same bytes may instead approve the transfer of NFT number 0.
		case !listed:
			return nil, d.forbid("tokens does not list %s on %s", p.Token, d.chainName())
		case l == nil && p.Own:
			return nil, d.forbid("no limit allows %s to the wallet's own addresses (to: %s)", a.Symbol, ToOwn)
		case l == nil && d.mayBeOwnPayment(a):
			return nil, d.forbid("no limit allows %s to %s; if that is one of the wallet's own addresses, name its path with --to-path "+
				"(to_path in the API)", a.Symbol, p.To)
		case l == nil:
			return nil, d.forbid("no limit allows %s to %s", a.Symbol, p.To)
		case len(l.AllowLists) > 0 && d.state.AddressLists().firstContaining(l.AllowLists, p.To) == "":
			return nil, d.forbid("%s goes only to addresses in %s, and %s is not among them", a.Symbol, enumerate(l.AllowLists, "or"), p.To)
		case !slices.Contains(all, l):
			all = append(all, l)
		}
	}
	return all, nil
}

// mayBeOwnPayment reports whether a refused payment of the asset might be allowed as a payment to the wallet's own addresses. For that, the
// caller would have to give the recipient's derivation path.
func (d *decision) mayBeOwnPayment(a Asset) bool {
	return d.level >= WayOutLevel && d.wallet.Account.HD() && d.chain.family.exclusion != byInputs && d.chain.limit(a.Symbol, ToOwn) != nil
}

// countedPayments returns the transfer's payments that count against limits. It leaves out an allowance that is granted to one of the batch
// contracts in the rules. Such a contract uses its allowance only to pay a batch, and the payments of that batch are counted instead.
func (c chainView) countedPayments(t *Transfer) []Payment {
	if len(c.Batches) == 0 || t.Kind != KindTransfer || t.BySafe {
		return t.Payments
	}
	return slices.DeleteFunc(slices.Clone(t.Payments), func(p Payment) bool {
		_, listed := c.asset(p.Token)
		return listed && p.Allowance != NoAllowance && slices.Contains(c.Batches, p.To)
	})
}

// describeDestinations returns a short description of a limit's destinations, for use in messages.
func (l *Limit) describeDestinations() string {
	switch {
	case l.To[0] == ToAny:
		return "any address"
	case l.To[0] == ToOwn:
		return "its own addresses"
	case len(l.To) > 1:
		return fmt.Sprintf("%s and %d more", l.To[0], len(l.To)-1)
	}
	return l.To[0]
}

// LimitUse says how much of a limit the wallet has spent during its sliding period.
type LimitUse struct {
	ChainID uint64
	Asset   string
	To      []string // nil for the limit on fees
	Spent   Decimal
	// PerPeriod is the cap for the period, and Remaining is what is left of it. Both are empty if the limit has no such cap.
	// WithoutApproval is what can still be spent before approvers must agree. It is empty if the limit sets no such threshold.
	PerPeriod, Remaining, WithoutApproval Decimal
}

// limitUse reports how much of the limit l is spent. id identifies the limit's running total, which the function total looks up. If l is
// nil, limitUse reports on the limit on fees.
func (c chainView) limitUse(l *Limit, id string, total func(id string) *big.Int) LimitUse {
	if l == nil {
		l = &Limit{Asset: c.coin().Symbol, PerPeriod: c.Fees.PerPeriod}
	}
	a, _ := c.assetNamed(l.Asset)
	spent := total(id)
	free := l.ApprovalAfter.remainingAfter(spent, a.Decimals)
	for _, part := range l.parts(&signing{}, Payment{}) {
		if left := part.cap.remainingAfter(total(id+part.suffix), a.Decimals); part.soft && left.atLeastAsStrictAs(free, a.Decimals) {
			free = left
		}
	}
	return LimitUse{
		ChainID: c.ChainID, Asset: l.Asset, To: l.To, Spent: decimalOf(spent, a.Decimals), PerPeriod: l.PerPeriod,
		Remaining: l.PerPeriod.remainingAfter(spent, a.Decimals), WithoutApproval: free,
	}
}

// Uses reports how much of each of a wallet's limits is spent at the state's current time. The result includes the limits on fees, and is
// in the order of the wallet's rules.
func (ws Wallets) Uses(w *Wallet) (all []LimitUse) {
	for i := range w.Rules.Chains {
		c := w.Account.Chain.view(&w.Rules.Chains[i])
		for j := range c.Limits {
			all = append(all, c.limitUse(&c.Limits[j], w.totalID(c.ChainID, &c.Limits[j]), ws.state.windows.total))
		}
		all = append(all, c.limitUse(nil, w.totalID(c.ChainID, nil), ws.state.windows.total))
	}
	return all
}
