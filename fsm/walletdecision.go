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
	by     Actor // empty: anybody
	key    *Key
	wallet *Wallet
	chain  chainView // empty if the rules do not list the transfer's chain

	fee               *big.Int // with the estimate of data fees
	terms             Terms
	payments          []Payment // the payments that count against limits
	consumes          []string  // the part of Consumes that the spend keeps: see checkWalletWithdrawalReuse
	replacedExpiredID string    // the id of a transaction outside the window that it replaces
	before            *spend    // the spend that the transaction joins
	known             *signing  // the same transfer's signing in that spend; nil unless this is a fee bump or a repeat
	signing           signing
	rescue            *OpenRescue // the open rescue after this transaction, if that rescue allows it
	waived            bool        // below WayOutLevel: its payments are taken for a cancellation, and do not count
	routine           bool        // see Assessment
	spendFull         bool        // its spend has no room for another transfer

	duplicate *withdrawal // the id for which checkWalletWithdrawalReuse has refused
	oversized error       // set if the transaction would exceed a limit even in an empty window

	accepted map[string]Time // when each confirmation that was verified was issued, by its withdrawal id

	approval string // why the wallet's approvers must agree; empty: they need not
	limits   []LimitUse
}

// chain returns the wallet's rules for a chain. If the wallet has none, it returns empty rules that only name the chain's coin.
func (w *Wallet) chain(id uint64) chainView {
	return w.Account.Chain.view(cmp.Or(w.Rules.Chain(id), &ChainRules{ChainID: id}))
}

// decide applies a wallet's rules. Op is OpSignTransfer or OpSignRescue.
func (ws Wallets) decide(c *SignTransfer, op Action, by Actor) (decision, error) {
	return ws.decideAt(ws.state.FeatureLevel(), c, op, by)
}

func (ws Wallets) decideAt(level uint32, c *SignTransfer, op Action, by Actor) (d decision, err error) {
	d = decision{SignTransfer: c, state: ws.state, level: level, op: op, by: by}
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
	// Replay needs this order; Assessment.classify reorders.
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
	if by := d.key.suspension(); by.Index != 0 { // Permit would advise a rotation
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
		addresses = d.wallet.Range()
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
		// These are the same bytes, described differently, for example without their withdrawal id. They are treated as
		// the known transfer, because an approval for them would be spent on other bytes.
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
		// A way out may have to outbid an attacker, and approvers see the fee.
		if d.fee.Cmp(ceiling) > 0 && (d.op == OpSignRescue || d.mayExceedFeeLimit()) {
			ceiling = d.fee
		}
		d.terms.FeeCeiling = UnitsOf(ceiling)
	}

	if d.level < WayOutLevel && d.takenForCancellation() {
		d.payments, d.waived = nil, len(t.Payments) > 0
	}
	d.signing = signing{Transfer: hash, Payments: d.payments, Fee: UnitsOf(d.fee), ID: d.ID, At: d.state.now, Rules: d.wallet.Revision}
	if d.level >= WayOutLevel {
		d.signing.By = d.by
	}
	if d.known != nil {
		if a := d.known.Approval; a != nil && d.fee.Cmp(a.FeeCeiling.Int()) <= 0 {
			d.signing.Approval = a
		}
		d.signing.By = cmp.Or(d.known.By, d.signing.By) // another client's fee bump does not free the limit of the first
	}
}

// takenForCancellation applies the rule of feature level 2: a replacement that pays only the wallet counts against
// no limit, whatever inputs it adds.
func (d *decision) takenForCancellation() bool {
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

// requireApprovers records the first reason for which the wallet's approvers must agree, unless they have already
// approved this transfer in this spend.
func (d *decision) requireApprovers(why string) {
	if !d.signing.approved() {
		d.approval = cmp.Or(d.approval, why)
	}
}

// checkRescue decides for a wallet that is compromised or deactivated. No limit applies, but the wallet may pay only
// its rescue address and itself.
func (d *decision) checkRescue() error {
	state, to := d.key.PrimaryVersion().State, d.wallet.Rules.Rescue
	if to == "" {
		return refuse(CodeState, "wallet %s is %s, and signs only to its rescue address, which its rules lack: "+
			"add one with its approvers (conclave wallet set-rules)", d.Name, state)
	}
	elsewhere := func(p Payment) bool { return !p.revokes() && (p.Allowance != NoAllowance || p.To != to && !p.Own) }
	t, open := &d.Transfer, d.wallet.RescueAt(d.state.now)
	plain := t.Kind == KindTransfer || t.Kind == KindCancellation || t.Kind.delegates()
	if !plain && !open.allowsCall(t) || slices.ContainsFunc(t.Payments, elsewhere) {
		return refuse(CodeState, "wallet %s is %s, and signs only transfers to its rescue address %s", d.Name, state, to)
	}
	d.requireApprovers(fmt.Sprintf("the wallet is %s, and this rescues its funds", state))
	if d.approval != "" && open != nil && d.by == open.Plan.By.Actor(d.state.cluster.ID) {
		d.approval = d.chargeOpenRescue()
	}
	if d.level >= WayOutLevel { // an approval or the open rescue bounds its signings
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

func (d *decision) spendAfter() *spend { return d.before.withSigning(d.signing, d.consumes) }

// checkCapacity bounds how many spends, withdrawal ids and allowances the state keeps. It never refuses a fee bump.
func (d *decision) checkCapacity() error {
	own, all := d.state.windows.count(d.Name, spendCount), max(d.state.spends.Len(), d.state.withdrawals.Len())
	if d.level >= WayOutLevel { // ids can outlast their spends, and one wallet must not fill the table of all
		own = max(own, d.state.windows.count(d.Name, withdrawalCount))
	}
	grows := len(d.before.Signings) == 0 || d.known == nil && len(d.Transfer.walletWithdrawalIDs()) > 0
	if grows && (own >= MaxSpends || all >= MaxAllSpends) {
		const format = "wallet %s has %d transactions inside its period, and all wallets have %d; the limits are %d and %d"
		return d.refuseUnlessWayOut("the number of transactions in one period",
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
	d.spendFull = true
	return d.refuseUnlessWayOut("the number of transfers for one nonce or input",
		refuse(CodeLimit, "%d different transfers have been signed for this nonce or input, which is the limit", len(d.before.Signings)))
}

// classRules returns the approvals that the key's class demands for each use, or nil if this transfer is already approved.
func (d *decision) classRules() []Approval {
	if d.signing.Approval != nil || d.rescue != nil {
		return nil
	}
	return d.state.Approvals().For(d.op.Deed(), d.state.Classes().Record(d.key.Class))
}

// Assessment is what a wallet's rules say of a transaction.
type Assessment struct {
	Result   Result     // CodeOK, or the refusal
	Approval string     // why approvers must agree first; empty: they need not
	Limits   []LimitUse // the limits that it counts against, as they would be afterwards
	// Routine reports that the refusal is no sign of misuse. Any customer can reach a limit for one destination, and a
	// correct client can find that its withdrawal or its bytes were signed already.
	Routine bool
	// Refusal classifies a Result that is not CodeOK. Duplicate is the withdrawal id that caused the refusal, if any. Only Vet sets them.
	Refusal   RefusalClass
	Duplicate string
	// Supersedes has the ids of the requests that the proposer must withdraw first. Only Vet sets it.
	Supersedes []string
	decision   decision
}

// Assess decides about an identity's transaction as SignTransfer or SignRescue would at the state's time, and changes nothing.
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

// Words is the transfer as its approvers would see it.
func (a Assessment) Words() []string {
	return Words(SignTransfer{Name: a.decision.Name, Transfer: a.decision.Transfer, Terms: a.decision.terms})
}

// Fee is the most that the transaction can pay, with its unit; empty for a message.
func (a Assessment) Fee() string {
	if d := &a.decision; d.Size > 0 && d.fee != nil {
		return d.chain.coin().format(d.fee)
	}
	return ""
}

// Repeats reports whether the wallet remembers that it has signed these bytes, on a chain without a nonce.
func (a Assessment) Repeats() bool {
	d := &a.decision
	return d.before != nil && d.chain.family.exclusion == byBytes && (d.known != nil || d.replacedExpiredID != "")
}
