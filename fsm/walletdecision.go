package fsm

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// decision is the way of one transaction through a wallet's rules. Making it changes nothing.
type decision struct {
	*SignTransfer
	state  *State
	level  uint32 // the feature level whose rules apply
	op     Action
	by     Actor // empty: anybody
	key    *Key
	wallet *Wallet
	chain  chainView // empty if the rules have none for the transfer's

	fee      *big.Int // with the estimate of data fees
	terms    Terms
	payments []Payment // that count
	before   *spend    // that it joins
	known    *signing  // of the same transfer in that spend; nil if it is not a fee bump or a repeat
	signing  signing
	rescue   *OpenRescue // as it is afterwards, if it allows the transaction
	waived   bool        // below WayOutLevel: its payments are taken for a cancellation, and do not count
	crowded  bool        // its spend has no room for another transfer

	approval string // why the wallet's approvers must agree; empty: they need not
	limits   []LimitUse
}

// chain is the rules of a chain, or empty ones, which only name its coin.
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
	if err := c.check(ws.state.destinations()); err != nil {
		return d, err
	}
	d.prepare()
	if len(c.Transfer.Payments) > 1 && len(d.detail()) > maxRestriction {
		return d, invalid("the transaction's payments do not fit into one event of the lifecycle log: split it into several")
	}
	if by := d.key.suspension(); by.Index != 0 { // Permit would advise a rotation
		return d, refuse(CodeState, "wallet %s is suspended (%s), and signs nothing until it is resumed (conclave key resume)",
			c.Name, clip(by.Reason))
	}
	if p := ws.state.Permit(op, d.key, d.key.PrimaryVersion(), ""); !p.Allowed {
		return d, refuse(p.Code, "wallet %s: %s", c.Name, p.Message)
	}
	if ws.Held(d.wallet) {
		return d, refuse(CodeState, "wallet %s is held since the cluster was restored or recovered, because what it spent last is not known: "+
			"compare its history with the chain, and have its approvers release it (conclave wallet release %[1]s)", c.Name)
	}
	addresses := d.wallet.Rules.Addresses
	if d.wallet.RescueAt(ws.state.now) != nil {
		addresses = d.wallet.Range()
	}
	if d.wallet.Account.HD() && c.Address >= addresses {
		return d, d.forbid("address %d is outside its range of %d addresses", c.Address, addresses)
	}
	if op == OpSignRescue {
		return d, cmp.Or(d.byRescue(), d.byWithdrawal())
	}
	for _, step := range []func(*decision) error{(*decision).byKind, (*decision).byLimits, (*decision).byWithdrawal, (*decision).byRoom} {
		if err := step(&d); err != nil {
			return d, err
		}
	}
	return d, nil
}

// prepare works out what the transaction would add to the state.
func (d *decision) prepare() {
	t := &d.Transfer
	d.chain = d.wallet.chain(t.ChainID)
	coin, hash := d.chain.coin(), t.hash()
	d.fee = d.chain.Fees.DataPerByte.units(coin.Decimals)
	d.fee.Mul(d.fee, big.NewInt(int64(d.Size))).Add(d.fee, d.Fee.Int())

	d.before, d.payments = d.state.Wallets().replaced(d.SignTransfer, hash), t.Payments
	d.known = d.before.signing(hash)

	d.terms = Terms{Family: d.chain.family.inTerms(), Network: d.wallet.Account.Network, Assets: []Asset{coin}}
	for _, p := range slices.Concat(t.Payments, t.Inner) {
		if a, listed := d.chain.asset(p.Token); listed && !slices.Contains(d.terms.Assets, a) {
			d.terms.Assets = append(d.terms.Assets, a)
		}
	}
	if ceiling := d.chain.Fees.PerTransaction.units(coin.Decimals); d.Size > 0 {
		if d.fee.Cmp(ceiling) > 0 && (d.op == OpSignRescue || d.outbids()) { // it may have to outbid an attacker, and approvers see the fee
			ceiling = d.fee
		}
		d.terms.FeeCeiling = UnitsOf(ceiling)
	}

	if d.level < WayOutLevel && d.takenForCancellation() {
		d.payments, d.waived = nil, len(t.Payments) > 0
	}
	d.signing = signing{Transfer: hash, Payments: d.payments, Fee: UnitsOf(d.fee), ID: d.ID, At: d.state.now, Rules: d.wallet.Revision}
	if d.known != nil {
		if a := d.known.Approval; a != nil && d.fee.Cmp(a.FeeCeiling.Int()) <= 0 {
			d.signing.Approval = a
		}
	}
}

// takenForCancellation is the rule of feature level 2, where a replacement that pays only the wallet counts nothing, whatever it adds.
func (d *decision) takenForCancellation() bool {
	if d.known != nil {
		return len(d.known.Payments) == 0
	}
	toItself := !slices.ContainsFunc(d.Transfer.Payments, func(p Payment) bool { return !p.Own })
	return d.chain.family.exclusion == byInputs && len(d.before.Signings) > 0 && toItself
}

func (d *decision) chainName() string { return d.wallet.Account.Chain.chainName(d.Transfer.ChainID) }

func (d *decision) forbid(format string, args ...any) error {
	return refuse(CodeDenied, "the rules of wallet %s refuse this: %s", d.Name, fmt.Sprintf(format, args...))
}

// needsApprovers notes the first reason for which they must agree, unless they have done so for this transfer in this spend.
func (d *decision) needsApprovers(why string) {
	if a := d.signing.Approval; a == nil || !a.Wallet {
		d.approval = cmp.Or(d.approval, why)
	}
}

// byRescue decides for a wallet that has ended. No limit applies, and it pays only its rescue address and itself.
func (d *decision) byRescue() error {
	state, to := d.key.PrimaryVersion().State, d.wallet.Rules.Rescue
	if to == "" {
		return refuse(CodeState, "wallet %s is %s, and signs only to its rescue address, which its rules lack: "+
			"add one with its approvers (conclave wallet set-rules)", d.Name, state)
	}
	elsewhere := func(p Payment) bool { return !p.revokes() && (p.Allowance != NoAllowance || p.To != to && !p.Own) }
	t, open := &d.Transfer, d.wallet.RescueAt(d.state.now)
	if t.Kind != KindTransfer && t.Kind != KindCancellation && !open.names(t) || slices.ContainsFunc(t.Payments, elsewhere) {
		return refuse(CodeState, "wallet %s is %s, and signs only transfers to its rescue address %s", d.Name, state, to)
	}
	d.needsApprovers(fmt.Sprintf("the wallet is %s, and this rescues its funds", state))
	if d.approval != "" && open != nil && d.by == open.Plan.By.Actor(d.state.cluster.ID) {
		d.approval = d.byOpenRescue()
	}
	if d.level >= WayOutLevel { // an approval or the open rescue bounds its signings
		return nil
	}
	return d.bySignings()
}

// byKind refuses what no rule lists.
func (d *decision) byKind() error {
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
	if d.Size > 0 && len(t.Data) > int(d.chain.calldata()) {
		return d.forbid("the call has %d bytes of data, and max_calldata is %d", len(t.Data), d.chain.calldata())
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
			d.needsApprovers("the rule for " + t.Method + " demands approval")
		}
	case KindSafe:
		if !slices.Contains(d.chain.Safes, t.Contract) {
			return d.forbid("safes does not list %s on %s", t.Contract, where)
		}
		d.needsApprovers("it is a Safe transaction")
	}
	return nil
}

// byLimits checks the payments and the fee. It finds what the rules never allow before what is used up for now.
func (d *decision) byLimits() error {
	if d.Transfer.Kind == KindMessage {
		return nil
	}
	touched, err := d.touchedLimits()
	if err != nil {
		return err
	}
	own, before, after := d.signing.charges(d.wallet, d.chain), d.before.charges(d.wallet), d.after().charges(d.wallet)
	var exhausted error
	check := func(l *Limit, id, what string) *big.Int {
		a, _ := d.chain.assetNamed(l.Asset)
		spent := d.state.windows.total(id)
		total := new(big.Int).Add(spent, after[id])
		if counted := before[id]; counted != nil {
			total.Sub(total, counted)
		}
		if above := l.PerTransaction.exceededBy(own[id], a.Decimals); above && d.outbids() {
			d.needsApprovers("this outbids what the wallet has signed, and exceeds the limit on one transaction's fee")
		} else if above {
			err = cmp.Or(err, d.forbid("%s %s is more than the limit of %s per transaction", a.format(own[id]), what, l.PerTransaction))
		}
		if l.PerPeriod.exceededBy(total, a.Decimals) {
			refusal := refuse(CodeBudget, "wallet %s cannot spend %s %s now: it has spent %s of its limit of %s in the last %s",
				d.Name, a.format(own[id]), what, decimalOf(spent, a.Decimals), l.PerPeriod, d.wallet.Rules.Period)
			exhausted = cmp.Or(exhausted, d.unlessWayOut("the period's limit on fees", refusal)) // a way out touches no other limit
		}
		if !d.bumpsUnapproved() && l.ApprovalAfter.exceededBy(total, a.Decimals) {
			d.needsApprovers(fmt.Sprintf("the total %s would be above %s %s in %s", what, l.ApprovalAfter, l.Asset, d.wallet.Rules.Period))
		}
		return total
	}
	for _, l := range touched {
		d.limits = append(d.limits, d.chain.use(l, check(l, d.wallet.total(d.chain.ChainID, l), "to "+l.group())))
		err = cmp.Or(err, d.confirmed(l))
	}
	if fees := d.chain.Fees; d.Size > 0 {
		l := &Limit{Asset: d.chain.coin().Symbol, PerTransaction: fees.PerTransaction, PerPeriod: fees.PerPeriod}
		d.limits = append(d.limits, d.chain.use(nil, check(l, d.wallet.total(d.chain.ChainID, nil), "in fees")))
	}
	return cmp.Or(err, exhausted)
}

// bumpsUnapproved reports whether these rules have already allowed the transfer without the wallet's approvers. A fee bump then needs
// none either, whatever was spent since.
func (d *decision) bumpsUnapproved() bool {
	counted := d.known != nil && len(d.known.Payments) == len(d.payments) // not if it was taken for a cancellation
	return counted && d.known.Rules == d.wallet.Revision && (d.known.Approval == nil || !d.known.Approval.Wallet)
}

// touchedLimits lists the limits that the payments count against.
func (d *decision) touchedLimits() (all []*Limit, _ error) {
	for _, p := range d.payments {
		a, listed := d.chain.asset(p.Token)
		l := d.chain.limitOf(p)
		_, open := d.allowance(d.state, p)
		switch {
		case p.revokes() && (listed || open): // of another contract, the same bytes may approve the NFT with the number 0
		case !listed:
			return nil, d.forbid("tokens does not list %s on %s", p.Token, d.chainName())
		case l == nil && p.Own:
			return nil, d.forbid("no limit allows %s to the wallet's own addresses (to: %s)", a.Symbol, ToOwn)
		case l == nil:
			return nil, d.forbid("no limit allows %s to %s", a.Symbol, p.To)
		case !slices.Contains(all, l):
			all = append(all, l)
		}
	}
	return all, nil
}

// group names a limit's destinations in a sentence.
func (l *Limit) group() string {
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

func (d *decision) after() *spend { return d.before.with(d.signing, d.Consumes) }

// confirmed checks the second service's signature, if a limit demands one.
func (d *decision) confirmed(l *Limit) error {
	if len(l.ConfirmedBy) == 0 {
		return nil
	}
	c := d.Confirmation
	if d.Transfer.Withdrawal == "" || len(c.Signature) == 0 {
		return d.forbid("%s to %s needs a withdrawal id, and the signature of the service in confirmed_by", l.Asset, l.group())
	}
	text := d.Transfer.ConfirmationText(d.state.cluster.ID, d.Name, c.IssuedAt)
	switch issued := c.issued(); {
	case !(warrant.Signature{Key: l.ConfirmedBy, Value: c.Signature}).Verifies([]byte(text)):
		return d.forbid("the confirmation is not a signature by the service in confirmed_by over this transfer; " +
			"conclave wallet check shows the text")
	case issued.After(d.state.now.Add(clockGrace)):
		return d.forbid("the confirmation is dated %s, and the cluster's time is %s", stamp(issued), stamp(d.state.now))
	case d.known != nil: // it is bound to this spend already
	case !issued.Add(ConfirmationLife).After(d.state.now):
		return d.forbid("the confirmation was issued at %s, and has expired", stamp(issued))
	case !issued.Add(time.Second).After(d.wallet.ReleasedAt):
		return d.forbid("the confirmation was issued before the wallet was released, so it may have been used in the entries that were lost")
	}
	return nil
}

func (c Confirmation) issued() Time { return Time(c.IssuedAt * 1000) }

// byWithdrawal refuses a withdrawal id that belongs to transactions which this one does not replace.
func (d *decision) byWithdrawal() error {
	if used, has := d.state.withdrawals.Get(inWallet(d.Name, d.Transfer.Withdrawal)); has && used.Spend != d.before.Index {
		if d.chain.family.exclusion == byBytes {
			return d.forbid("withdrawal %s was signed already in another transaction, and the chain could execute both", used.ID)
		}
		return d.forbid("withdrawal %s was signed already, with another nonce or other inputs", used.ID)
	}
	return nil
}

// byRoom bounds what the state keeps. It never stands in the way of a fee bump.
func (d *decision) byRoom() error {
	own, all := d.state.windows.count(d.Name, spendCount), max(d.state.spends.Len(), d.state.withdrawals.Len())
	if d.level >= WayOutLevel { // ids can outlast their spends, and one wallet must not fill the table of all
		own = max(own, d.state.windows.count(d.Name, withdrawalCount))
	}
	grows := len(d.before.Signings) == 0 || d.known == nil && d.Transfer.Withdrawal != ""
	if grows && (own >= MaxSpends || all >= MaxAllSpends) {
		const format = "wallet %s has %d transactions inside its period, and all wallets have %d; the limits are %d and %d"
		return d.unlessWayOut("the number of transactions in one period", refuse(CodeLimit, format, d.Name, own, all, MaxSpends, MaxAllSpends))
	}
	allowances := d.state.windows.count(d.Name, allowanceCount)
	for _, p := range d.payments {
		if p.Allowance == NoAllowance || p.revokes() {
			continue
		}
		if _, open := d.allowance(d.state, p); !open {
			if allowances++; allowances > MaxAllowances {
				return refuse(CodeLimit, "wallet %s has %d open allowances, which is the limit: set some to zero", d.Name, MaxAllowances)
			}
		}
	}
	return d.bySignings()
}

func (d *decision) bySignings() error {
	room := maxSignings
	if d.Transfer.Kind == KindCancellation || len(d.payments) == 0 && d.chain.family.exclusion == byInputs {
		room *= 2
	}
	if d.known != nil || len(d.before.Signings) < room || d.level >= WayOutLevel && d.Transfer.plainCancellation() {
		return nil
	}
	d.crowded = true
	return d.unlessWayOut("the number of transfers for one nonce or input",
		refuse(CodeLimit, "%d different transfers have been signed for this nonce or input, which is the limit", len(d.before.Signings)))
}

// classRules are the approvals that the key's class demands for each use, unless this transfer has had them.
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
	Limits   []LimitUse // that it counts against, as they would be afterwards
	// Supersedes has the ids of the requests that the proposer must withdraw first. Only Vet sets it.
	Supersedes []string
	decision   decision
}

// Assess decides about a transaction as SignTransfer or SignRescue would at the state's time, and changes nothing. It does so for an
// identity that no open rescue names: see Vet.
func (ws Wallets) Assess(c *SignTransfer, op Action) Assessment { return ws.assess(c, op, "") }

func (ws Wallets) assess(c *SignTransfer, op Action, by Actor) Assessment {
	d, err := ws.decide(c, op, by)
	a := Assessment{Limits: d.limits, decision: d}
	if err != nil {
		a.Result = refused(err, 0)
	} else if a.Approval = d.approval; a.Approval == "" && len(d.classRules()) > 0 {
		a.Approval = "class " + d.key.Class + " demands approval for each use"
	}
	return a
}

// Words is the transfer as its approvers would see it.
func (a Assessment) Words() []string {
	return a.decision.Transfer.words(a.decision.Name, a.decision.terms)
}
