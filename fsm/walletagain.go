package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// SignedByWallet reports whether the event records a transaction or a message that a wallet has signed.
func (e Event) SignedByWallet() bool { return e.InWalletHistory() && e.To != coinsEvent }

// InWalletHistory reports whether RecountSignatures needs the event: it records a wallet's signature, or the coins of a large transaction.
func (e Event) InWalletHistory() bool {
	return (e.Action == OpSignTransfer || e.Action == OpSignRescue) && strings.HasPrefix(e.Subject, WalletSubject(""))
}

// SignedAt returns when the wallet made the signature. That is before the event's time if a restore has counted the signature again.
func (e Event) SignedAt() Time {
	if first, err := e.Fields().Time(firstAt); err == nil {
		return first
	}
	return e.Time
}

// Recounted is what a restore has learnt about one wallet.
type Recounted struct {
	Wallet     KeyName
	Signatures int
	// Unlisted is the number of recounted payments that count against no limit, because the restored rules lack the asset or the recipient.
	Unlisted int
}

// RecountSignatures adds what wallets signed in a lost epoch to their limits, withdrawal ids, allowances and history, on
// a state that no node serves yet. No rule is checked, because the signatures already exist. Each signature takes
// one log index, starting at index. Duplicate events are ignored, and so are events that are not signatures of a
// wallet in this state. backup is the state as it was saved, before the restore advanced its time.
func (m *Machine) RecountSignatures(index uint64, now Time, backup *State, lost []Event) (all []Recounted, events []Event) {
	byWallet, coins := map[KeyName]*recount{}, coinsByTransaction(lost)
	for _, e := range distinctSignatures(lost) {
		k := m.work.KeyRecordByID(KeyID(e.SubjectID))
		if k == nil || m.work.Wallets().Of(k.Name) == nil {
			continue
		}
		if byWallet[k.Name] == nil {
			byWallet[k.Name] = newRecount(m.work, backup, k)
		}
		x := m.alone(index, Entry{Command: SignTransfer{}.Command(e.Action), Actor: e.Actor, Time: now}, e.Time)
		m.work.slideWindowsTo(min(e.Time, m.work.now)) // count the signature in the window that it was first counted in
		parts := append(slices.Clone(coins[e.transactionKey()]), e)
		whole, _ := WithCoins(parts)
		byWallet[k.Name].add(x, ReadSigned(whole[0]))
		for _, part := range parts {
			x.emit(Event{Subject: e.Subject, SubjectID: e.SubjectID, Version: e.Version, To: part.To, Detail: part.Detail})
		}
		events = append(events, x.events...)
		index++
	}
	m.work.slideWindows()
	for _, r := range byWallet {
		all = append(all, r.Recounted)
	}
	slices.SortFunc(all, func(a, b Recounted) int { return cmp.Compare(a.Wallet, b.Wallet) })
	return all, events
}

// distinctSignatures returns the signatures as they were first recorded, oldest first and without duplicates. A
// signature that an earlier restore has counted appears in two logs.
func distinctSignatures(events []Event) (all []Event) {
	seen := map[string]bool{}
	for _, e := range events {
		if !e.SignedByWallet() {
			continue
		}
		e.Time = e.SignedAt()
		e.Detail = e.Fields().Without(firstAt).String()
		if id := e.SubjectID + stamp(e.Time) + e.Detail; !seen[id] {
			seen[id], all = true, append(all, e)
		}
	}
	slices.SortStableFunc(all, func(a, b Event) int { return cmp.Compare(a.Time, b.Time) })
	return all
}

// transactionKey identifies the transaction that an event of a wallet's history belongs to.
func (e Event) transactionKey() string { return e.SubjectID + " " + ReadSigned(e).ID }

// coinsByTransaction groups the events that list the coins of large transactions by transaction, and drops duplicates.
func coinsByTransaction(events []Event) map[string][]Event {
	all := map[string][]Event{}
	for _, e := range events {
		if !e.InWalletHistory() || e.SignedByWallet() {
			continue
		}
		e.Detail = e.Fields().Without(firstAt).String()
		id := e.transactionKey()
		if !slices.ContainsFunc(all[id], func(known Event) bool { return known.Detail == e.Detail }) {
			all[id] = append(all[id], e)
		}
	}
	return all
}

// recount counts the lost signatures of one wallet.
type recount struct {
	Recounted
	spendOf map[string]*spend // by the id of any of its transactions; the spend may have changed or expired since
}

// newRecount puts back the spends and withdrawal ids that have expired since the backup. A lost fee bump may have extended their life, and
// only these records say which inputs the fee bump shares with earlier transactions. Records that no fee bump extends expire again.
func newRecount(s, backup *State, k *Key) *recount {
	r := &recount{Recounted{Wallet: k.Name}, map[string]*spend{}}
	if backup.KeyRecordByID(k.ID) == nil {
		return r
	}
	for _, p := range recordsOfWallet(backup.spends, k.Name) {
		if _, has := s.spends.Get(p.id()); !has {
			p.put(s, s.Wallets().Of(k.Name))
		}
		for _, g := range p.Signings {
			r.spendOf[g.ID] = p
		}
	}
	for _, u := range recordsOfWallet(backup.withdrawals, k.Name) {
		if _, has := s.withdrawals.Get(u.id()); !has {
			u.put(s)
		}
	}
	return r
}

// findSpend returns the spend that a lost transaction belongs to, and the inputs that it shares with every transaction
// that it replaces. A later replacement must consume one of the shared inputs, so listing too many would let a
// withdrawal be paid twice. shared is empty if the log shows no shared input.
func (r *recount) findSpend(s *State, c *SignTransfer, replaces string) (before *spend, shared []string) {
	before, shared = s.Wallets().spendToJoin(c, c.Transfer.Hash()), c.Consumes
	earlier := r.spendOf[replaces]
	if earlier != nil && replaces != "" {
		p, live := s.spends.Get(earlier.id())
		switch {
		case !live:
		case c.Nonce != nil, len(shared) == 0 && len(p.Consumes) == 1, strings.HasPrefix(p.Consumes[0], lostMark):
			return p, p.Consumes // there is nothing to narrow
		case len(shared) == 0: // it has kept some of the inputs, and the log does not say which
			return p, nil
		case len(intersection(p.Consumes, shared)) > 0:
			before = p
		}
	}
	linked := len(before.Signings) > 0
	if linked {
		shared = intersection(before.Consumes, shared)
	}
	for _, id := range c.Transfer.walletWithdrawalIDs() { // as in decision.checkWalletWithdrawalReuse
		used, has := s.withdrawals.Get(walletRecordID(c.Name, id))
		if !has || used.Spend == before.Index || replaces == "" && used.Last != c.ID {
			continue
		}
		if kept := intersection(shared, used.Consumes); len(kept) > 0 {
			shared, linked = kept, true
		}
	}
	switch {
	case linked || replaces == "" || len(shared) == 1:
		return before, shared
	case earlier != nil: // the restored rules have a shorter period
		return before, intersection(earlier.Consumes, shared)
	}
	return before, nil
}

// intersection returns the items of a that b has too, in a's order.
func intersection(a, b []string) []string {
	return slices.DeleteFunc(slices.Clone(a), func(item string) bool { return !slices.Contains(b, item) })
}

func (r *recount) add(x *execution, t SignedTransaction) {
	s, w := x.state, x.state.Wallets().Of(r.Wallet)
	c, chain := r.rebuildCommand(w, t), w.chain(t.ChainID)
	hash := c.Transfer.Hash()
	before, shared := r.findSpend(s, &c, t.Replaces)
	if len(shared) == 0 { // only the same transaction can join this one: see Rejoin
		shared = []string{c.Transfer.lostPrefix() + formatUint(x.index)}
	}
	// Without Rules and Approval, a fee bump needs whatever approval the transfer itself would need.
	g := signing{Transfer: hash, Payments: chain.countedPayments(&c.Transfer), Fee: c.Fee, ID: t.ID, At: x.first}
	if s.FeatureLevel() >= WayOutLevel {
		g.By = cmp.Or(cmp.Or(before.signing(hash), &g).By, x.entry.Actor)
	}
	next := before.withSigning(g, shared)
	next.Consumes = shared
	if len(before.Signings) == 0 {
		next.Index = x.index
	} else {
		before.remove(s, w)
	}
	next.put(s, w)
	r.spendOf[t.ID] = next
	// The event does not say whether the ids came with a confirmation, so they are kept as if they did.
	c.bindWithdrawals(s, w, next, max(c.rememberedUntil(w, x.first), confirmableUntil(x.first)), nil)
	if before.signing(hash) == nil {
		c.changeAllowances(s)
	}
	r.Signatures++
	for _, p := range g.Payments {
		if p.Amount != "" && chain.limitOf(p) == nil && x.deed.Action == OpSignTransfer {
			r.Unlisted++
		}
	}
}

// rebuildCommand rebuilds as much of a transaction as its event has.
func (r *recount) rebuildCommand(w *Wallet, t SignedTransaction) SignTransfer {
	chain := w.chain(t.ChainID)
	c := SignTransfer{Name: w.Key, ID: t.ID, Fee: UnitsOf(Decimal(t.MaxFee).units(chain.coin().Decimals)), Transfer: Transfer{
		Kind: t.Kind, ChainID: t.ChainID, From: t.From, Contract: t.Contract, Method: t.Method, Withdrawal: t.Withdrawal,
	}}
	c.Validity = t.Validity
	if nonce, err := strconv.ParseUint(t.Nonce, 10, 64); err == nil && chain.family.exclusion == byNonce {
		c.Nonce, c.Consumes = &nonce, []string{ConsumedNonce(t.ChainID, t.From, nonce)}
	}
	if t.Kind == KindConsolidation {
		c.Transfer.Kind = KindCancellation
	}
	if t.Owner != "" {
		c.Transfer.Details = []string{TakenFrom + t.Owner}
	}
	for _, in := range t.Inputs {
		c.Consumes = append(c.Consumes, in.Name)
	}
	for _, paid := range t.Payments {
		a, listed := chain.assetNamed(paid.Asset)
		if !listed {
			a.Contract = paid.Asset
		}
		p := Payment{Token: a.Contract, To: paid.To, Amount: UnitsOf(Decimal(paid.Amount).units(a.Decimals)), Own: paid.Own}
		p.Withdrawal = paid.Withdrawal
		if paid.Allowance { // the log does not say whether it replaced the earlier allowance, so the sum is the bound
			p.Allowance = AddsAllowance
		}
		c.Transfer.Payments = append(c.Transfer.Payments, p)
	}
	return c
}

// lostMark is the start of every lostPrefix.
const lostMark = "lost/"

// lostPrefix returns the prefix of the placeholder that a recounted transfer consumes if its event does not name its inputs. The prefix
// hashes the payments, so that an event which understates them, in a log that nobody has signed, cannot get a transaction past the limits.
func (t *Transfer) lostPrefix() string {
	text := fmt.Appendln(nil, t.ChainID, t.From)
	for _, p := range t.Payments {
		text = fmt.Appendln(text, p.To, p.Token, p.Amount.Int())
	}
	return fmt.Sprintf("%s%x/", lostMark, sha256.Sum256(text))
}

// Rejoin makes a transaction that a restore has counted consume what the restore recorded for it, so that replicas treat it as a repeat.
// hasID reports whether the transaction has the given id. The proposer decides this, because replicas never see the transaction's bytes.
func (ws Wallets) Rejoin(c *SignTransfer, hasID func(string) bool) {
	prefix := c.Transfer.lostPrefix()
	for _, id := range c.Transfer.walletWithdrawalIDs() { // an id can outlive its spend
		u, has := ws.state.withdrawals.Get(walletRecordID(c.Name, id))
		if has && len(u.Consumes) == 1 && strings.HasPrefix(u.Consumes[0], prefix) && hasID(u.Last) {
			c.Consumes = u.Consumes
			return
		}
	}
	prefix = walletRecordID(c.Name, prefix)
	ws.state.windows.consumed.Ascend(prefix, func(consumed string, p *spend) bool {
		inside := strings.HasPrefix(consumed, prefix)
		if inside && slices.ContainsFunc(p.Signings, func(g signing) bool { return hasID(g.ID) }) {
			c.Consumes = p.Consumes
			return false
		}
		return inside
	})
}
