package fsm

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// decision holds the evaluation of one transaction against a wallet's rules. The evaluation does not change the state.
type decision struct {
	*SignTransfer
	state  *State
	level  uint32 // the feature level whose rules apply
	op     Action
	by     Actor // the caller; if empty, the decision is for any caller
	key    *Key
	wallet *Wallet
	chain  chainView // the rules for the transfer's blockchain; empty if the wallet has none

	// fee is the transaction's fee, plus an estimate of the fee for its data.
	fee   *big.Int
	terms Terms
	// payments lists the transfer's payments that count against limits.
	payments []Payment
	// consumes lists the nonce or inputs to record for the spend. It is all or part of SignTransfer.Consumes: see
	// checkWalletWithdrawalReuse.
	consumes []string
	// replacedExpiredID is the id of an earlier transaction that this transaction replaces, if the earlier transaction has already left the
	// wallet's window.
	replacedExpiredID string
	// before is the spend that the transaction joins, as it is before the transaction is added.
	before *spend
	// known is the earlier signing of the same transfer in that spend. It is nil unless the transaction is a fee bump or a repeat.
	known   *signing
	signing signing
	// rescue is set if the wallet's open rescue allows the transaction. It is that rescue as it will be after the transaction.
	rescue *OpenRescue
	// routine reports that a refusal is no sign of misuse: see Assessment.Routine.
	routine bool

	// duplicate is the record of an already used withdrawal id, if checkWalletWithdrawalReuse has refused the transaction because of it.
	duplicate *withdrawal
	// oversized is set if the transaction alone exceeds a limit, so that it would be refused even if the wallet had spent nothing.
	oversized error

	// accepted records the withdrawal confirmations that were verified. It maps each withdrawal id to the time at which its confirmation
	// was issued.
	accepted map[string]Time

	// approval says why the wallet's approvers must approve the transaction. It is empty if they need not.
	approval string
	limits   []LimitUse
}

// chain returns the wallet's rules for the blockchain with the given id. If the wallet has none, it returns empty rules that only name that
// blockchain's coin.
func (w *Wallet) chain(id uint64) chainView {
	return w.Account.Chain.view(cmp.Or(w.Rules.Chain(id), &ChainRules{ChainID: id}))
}

// decide evaluates a transaction against its wallet's rules. op is OpSignTransfer or OpSignRescue.
func (ws Wallets) decide(c *SignTransfer, op Action, by Actor) (d decision, err error) {
	d = decision{SignTransfer: c, state: ws.state, level: ws.state.FeatureLevel(), op: op, by: by}
	if d.key, d.wallet, err = ws.find(c.Name); err != nil {
		return d, err
	}
	if err := cmp.Or(c.check(ws.state.destinationValidator()), d.wallet.Account.Chain.row().checkKind(&c.Transfer)); err != nil {
		return d, err
	}
	d.prepare()
	if len(c.Transfer.Payments) > 1 && len(d.detail()) > maxRestriction {
		return d, invalid("the transaction's payments do not fit into one event of the lifecycle log: split it into several")
	}
	if err := firstRefusal(d.checkState, d.checkAddressRange); err != nil {
		return d, err
	}
	if op == OpSignRescue {
		return d, cmp.Or(d.checkRescue(), d.checkWalletWithdrawalReuse())
	}
	// The order of these checks must not change, because replaying the log must give the same refusals. Assessment.classify chooses which
	// refusal to report to the caller, in an order of its own.
	err = firstRefusal(d.checkNotStopped, d.checkRules, d.checkWalletWithdrawalReuse, d.checkCapacity)
	return d, err
}

func firstRefusal(steps ...func() error) error {
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// checkState refuses the transaction if the wallet's state forbids every signature.
func (d *decision) checkState() error {
	// A suspension gets its own message here, because the message from Permit would advise a rotation, and a wallet cannot rotate.
	if by := d.key.suspension(); by.Index != 0 {
		return refuse(CodeState, "wallet %s is suspended (%s), and signs nothing until it is resumed (conclave key resume)",
			d.Name, clip(by.Reason))
	}
	if p := d.state.Permit(d.op, d.key, d.key.PrimaryVersion(), ""); !p.Allowed {
		return refuse(p.Code, "wallet %s: %s", d.Name, p.Message)
	}
	if d.state.Wallets().Held(d.wallet) {
		return refuse(CodeState, "wallet %s is held since the cluster was restored or recovered, because what it spent last is not known: "+
			"compare its history with the chain, and have its approvers release it (%s)", d.Name,
			suggest.Command("conclave wallet release %s", d.Name))
	}
	if d.wallet.AwaitsDescriptor() {
		return refuse(CodeState, "%s", d.wallet.WhyIncomplete())
	}
	return nil
}

func (d *decision) checkAddressRange() error {
	addresses := d.wallet.Rules.Addresses
	if d.wallet.RescueAt(d.state.now) != nil {
		addresses = d.wallet.AddressCount()
	}
	if d.wallet.Account.HD() && d.Address >= addresses {
		return d.forbid("address %d is outside its range of %d addresses", d.Address, addresses)
	}
	return nil
}

func (d *decision) checkRules() error {
	return firstRefusal(d.checkListed, d.checkDenyLists, d.checkChange, d.checkLimits)
}

// prepare works out what the transaction would add to the state.
func (d *decision) prepare() {
	t := &d.Transfer
	d.chain = d.wallet.chain(t.ChainID)
	coin, hash := d.chain.coin(), t.Hash()
	d.fee = d.chain.Fees.DataPerByte.units(coin.Decimals)
	d.fee.Mul(d.fee, big.NewInt(int64(d.Size))).Add(d.fee, d.Fee.Int())

	d.before, d.payments, d.consumes = d.state.Wallets().spendToJoin(d.SignTransfer, hash), d.chain.countedPayments(t), d.Consumes
	d.known = d.before.signing(hash)
	if d.known == nil && d.chain.family.exclusion == byBytes && len(d.before.Signings) > 0 {
		// These exact bytes were signed before, but the caller now describes them differently, for example without their withdrawal id.
		// Treat them as the transfer that is already known. A new approval, if one were requested, would end up being used for other bytes.
		d.known = &d.before.Signings[0]
		hash, d.payments = d.known.Transfer, d.known.Payments
	}

	d.terms = Terms{Family: d.chain.family.nameInTerms(), Network: d.wallet.Account.Network, Assets: []Asset{coin}}
	for _, p := range slices.Concat(t.Payments, t.Inner) {
		if a, listed := d.chain.asset(p.Token); listed && !slices.Contains(d.terms.Assets, a) {
			d.terms.Assets = append(d.terms.Assets, a)
		}
	}
	if ceiling := d.chain.Fees.PerTransaction.units(coin.Decimals); d.Size > 0 {
		// A rescue, cancellation or revocation may have to outbid an attacker, so its fee may exceed the wallet's ceiling. The approvers
		// see that fee in the terms.
		if d.fee.Cmp(ceiling) > 0 && (d.op == OpSignRescue || d.mayExceedFeeLimit()) {
			ceiling = d.fee
		}
		d.terms.FeeCeiling = UnitsOf(ceiling)
	}

	if d.level < WayOutLevel && d.countsAsCancellation() {
		d.payments = nil
	}
	d.signing = signing{Transfer: hash, Payments: d.payments, Fee: UnitsOf(d.fee), ID: d.ID, At: d.state.now, Rules: d.wallet.Revision}
	if d.level >= WayOutLevel {
		d.signing.By = d.by
	}
	if d.known != nil {
		if a := d.known.Approval; a != nil && d.fee.Cmp(a.FeeCeiling.Int()) <= 0 {
			d.signing.Approval = a
		}
		// The transfer stays charged to the client that first asked for it, so that a fee bump by another client does not free the first
		// client's limit.
		d.signing.By = cmp.Or(d.known.By, d.signing.By)
	}
}

// countsAsCancellation reports whether the transaction counts as a cancellation under the rule of feature level 2. Under that rule, a
// replacement that pays only the wallet itself counts against no limit, whatever inputs it adds.
func (d *decision) countsAsCancellation() bool {
	if d.known != nil {
		return len(d.known.Payments) == 0
	}
	toItself := !slices.ContainsFunc(d.Transfer.Payments, func(p Payment) bool { return !p.Own })
	return d.chain.family.exclusion == byInputs && len(d.before.Signings) > 0 && toItself
}

func (d *decision) chainName() string { return d.wallet.Account.Chain.chainName(d.Transfer.ChainID) }

func (d *decision) forbid(format string, args ...any) error {
	return refuse(CodeDenied, "%s%s", forbiddenPrefix(d.Name), fmt.Sprintf(format, args...))
}

// requireApprovers notes that the wallet's approvers must approve the transaction, and why. Only the first reason is kept. It does nothing
// if they have already approved the same transfer in this spend.
func (d *decision) requireApprovers(why string) {
	if !d.signing.approved() {
		d.approval = cmp.Or(d.approval, why)
	}
}

// checkRescue checks a transaction of a wallet that is compromised or deactivated. Spending limits do not apply, but the wallet may pay
// only its rescue address and its own addresses.
func (d *decision) checkRescue() error {
	state, to := d.key.PrimaryVersion().State, d.wallet.Rules.Rescue
	if to == "" {
		return refuse(CodeState, "wallet %s is %s, and signs only to its rescue address, which its rules lack: "+
			"add one with its approvers (conclave wallet set-rules)", d.Name, state)
	}
	elsewhere := func(p Payment) bool { return !p.revokes() && (p.Allowance != NoAllowance || p.To != to && !p.Own) }
	t, open := &d.Transfer, d.wallet.RescueAt(d.state.now)
	plain := t.Kind == KindTransfer || t.Kind == KindCancellation || t.Kind.changesDelegation()
	if !plain && !open.allowsCall(t) || slices.ContainsFunc(t.Payments, elsewhere) {
		return refuse(CodeState, "wallet %s is %s, and signs only transfers to its rescue address %s", d.Name, state, to)
	}
	d.requireApprovers(fmt.Sprintf("the wallet is %s, and this rescues its funds", state))
	if d.approval != "" && open != nil && d.by == open.Plan.By.Actor(d.state.cluster.ID) {
		d.approval = d.chargeOpenRescue()
	}
	// From this level on, the number of signings needs no limit here, because each signing needs an approval or is charged to the open
	// rescue.
	if d.level >= WayOutLevel {
		return nil
	}
	return d.checkSigningCount()
}

// checkListed refuses a chain, message, call or contract that the rules do not list.
func (d *decision) checkListed() error {
	t, where := &d.Transfer, d.chainName()
	if t.Kind == KindMessage {
		if !d.wallet.Rules.allowsMessage(string(t.Data)) {
			return d.forbid("the message begins with none of the texts in messages")
		}
		return nil
	}
	if d.wallet.Rules.Chain(t.ChainID) == nil {
		return d.forbid("they do not list %s", where)
	}
	if d.Size > 0 && len(t.Data) > int(d.chain.calldataLimit()) {
		return d.forbid("the call has %d bytes of data, and max_calldata is %d", len(t.Data), d.chain.calldataLimit())
	}
	if t.BySafe && !slices.Contains(d.chain.CountedSafes, t.From) {
		return d.forbid("counted_safes does not list %s on %s", t.From, where)
	}
	switch t.Kind {
	case KindCall, KindTypedData:
		field, rules := "calls", d.chain.Calls
		if t.Kind == KindTypedData {
			field, rules = "typed_data", d.chain.TypedData
		}
		rule, listed := findCall(rules, t.Contract, t.Method)
		if !listed {
			return d.forbid("%s does not list %s for contract %s on %s", field, cmp.Or(t.Method, "this call"), t.Contract, where)
		}
		if rule.Approval {
			d.requireApprovers("the rule for " + t.Method + " demands approval")
		}
	case KindBatch:
		if !slices.Contains(d.chain.Batches, t.Contract) {
			return d.forbid("batches does not list %s on %s", t.Contract, where)
		}
	case KindSafe:
		if !slices.Contains(d.chain.Safes, t.Contract) {
			return d.forbid("safes does not list %s on %s", t.Contract, where)
		}
		d.requireApprovers("it is a Safe transaction")
	}
	return nil
}

func (d *decision) spendAfterSigning() *spend { return d.before.withSigning(d.signing, d.consumes) }

// checkCapacity refuses a transaction that would make the state keep too many spends, withdrawal ids or allowances. It never refuses a fee
// bump.
func (d *decision) checkCapacity() error {
	own, all := d.state.windows.count(d.Name, spendCount), max(d.state.spends.Len(), d.state.withdrawals.Len())
	// Count the wallet's withdrawal ids too. They can outlast their spends, and one wallet must not fill the table that all wallets share.
	if d.level >= WayOutLevel {
		own = max(own, d.state.windows.count(d.Name, withdrawalCount))
	}
	grows := len(d.before.Signings) == 0 || d.known == nil && len(d.Transfer.walletWithdrawalIDs()) > 0
	if grows && (own >= MaxSpends || all >= MaxAllSpends) {
		const format = "wallet %s has %d transactions inside its period, and all wallets have %d; the limits are %d and %d"
		return d.refuseUnlessCancelOrRevoke("the number of transactions in one period",
			refuse(CodeLimit, format, d.Name, own, all, MaxSpends, MaxAllSpends))
	}
	if over := d.allowancesOverLimit(); over > 0 && len(d.state.lapsedAllowances(d.SignTransfer, over)) < over {
		return refuse(CodeLimit, "wallet %s has %d open allowances, which is the limit: set some to zero", d.Name, MaxAllowances)
	}
	return d.checkSigningCount()
}

func (d *decision) checkSigningCount() error {
	room := maxSignings
	if d.Transfer.Kind == KindCancellation || len(d.payments) == 0 && d.chain.family.exclusion == byInputs {
		room *= 2
	}
	if d.known != nil || len(d.before.Signings) < room || d.level >= WayOutLevel && d.Transfer.isPlainCancellation() {
		return nil
	}
	return d.refuseUnlessCancelOrRevoke("the number of transfers for one nonce or input",
		refuse(CodeLimit, "%d different transfers have been signed for this nonce or input, which is the limit", len(d.before.Signings)))
}

// classRules returns the approvals that the key's class demands for each use, or nil if this transfer is already approved.
func (d *decision) classRules() []Approval {
	if d.signing.Approval != nil || d.rescue != nil {
		return nil
	}
	return d.state.Approvals().For(d.op.Deed(), d.state.Classes().Record(d.key.Class))
}

// Assessment is the result of checking a transaction against a wallet's rules, without signing it.
type Assessment struct {
	// Result has CodeOK if the rules allow the transaction, and otherwise the refusal.
	Result Result
	// Approval says why approvers must approve the transaction first. It is empty if they need not.
	Approval string
	// Limits lists the limits that the transaction counts against, with the amounts that they would have after it.
	Limits []LimitUse
	// Routine reports that the refusal is not a sign of misuse. For example, any customer can reach the limit for one destination, and a
	// correct client can find that its withdrawal or its transaction has already been signed.
	Routine bool
	// Refusal classifies the refusal if Result is not CodeOK. Duplicate is the withdrawal id that caused the refusal, if any. Only Vet sets
	// these two fields.
	Refusal   RefusalClass
	Duplicate string
	decision  decision
}

// Assess checks a transaction of the caller by against the wallet's rules, without changing the state. It decides as SignTransfer or
// SignRescue would at the state's current time.
func (ws Wallets) Assess(c *SignTransfer, op Action, by Actor) Assessment {
	d, err := ws.decide(c, op, by)
	a := Assessment{Limits: d.limits, decision: d}
	if err != nil {
		a.Result, a.Routine = refused(err, 0), d.routine
	} else if a.Approval = d.approval; a.Approval == "" && len(d.classRules()) > 0 {
		a.Approval = "class " + d.key.Class + " demands approval for each use"
	}
	return a
}

// Words returns the lines of text that describe the transfer to its approvers.
func (a Assessment) Words() []string {
	return Words(SignTransfer{Name: a.decision.Name, Transfer: a.decision.Transfer, Terms: a.decision.terms})
}

// Fee returns the highest fee that the transaction can pay, formatted with its unit. It returns "" for a message, which has no fee.
func (a Assessment) Fee() string {
	if d := &a.decision; d.Size > 0 && d.fee != nil {
		return d.chain.coin().format(d.fee)
	}
	return ""
}

// IsAlreadySigned reports whether the wallet has a record of signing exactly this transaction before. It applies only to blockchains that
// have no nonce, and identify a transaction by its bytes.
func (a Assessment) IsAlreadySigned() bool {
	d := &a.decision
	return d.before != nil && d.chain.family.exclusion == byBytes && (d.known != nil || d.replacedExpiredID != "")
}
