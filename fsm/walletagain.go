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

// InWalletHistory reports whether RecountSignatures needs the event. It needs the events that record a wallet's signature, and the extra
// events that list the coins (inputs) of a large transaction.
func (e Event) InWalletHistory() bool {
	return (e.Action == OpSignTransfer || e.Action == OpSignRescue) && strings.HasPrefix(e.Subject, WalletSubject(""))
}

// SignedAt returns when the wallet made the signature that the event records. That is usually the event's time. It is earlier if a restore
// has recounted the signature, and so logged it again.
func (e Event) SignedAt() Time {
	if first, err := e.Fields().Time(firstAt); err == nil {
		return first
	}
	return e.Time
}

// Recounted summarises the lost signatures that a restore has counted for one wallet.
type Recounted struct {
	Wallet     KeyName
	Signatures int
	// Unlisted is the number of recounted payments that could not be charged to any limit, because the restored rules do not list their
	// asset or recipient.
	Unlisted int
}

// RecountSignatures makes a restored state account for what wallets signed after the backup. It adds each signature in the lost events to
// its wallet's limits, withdrawal ids, allowances and history. It checks no rules, because the signatures already exist. No node may be
// serving the state yet.
//
// Each signature takes one log index, starting at index. backup is the state as it was saved, before the restore advanced its time.
// Duplicate events are ignored, and so are events that are not signatures of a wallet in this state.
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
		// Slide the windows only as far as the time of the signature, so that it is counted in the same window as it originally was.
		m.work.slideWindowsTo(min(e.Time, m.work.now))
		parts := append(slices.Clone(coins[e.transactionKey()]), e)
		whole, _ := MergeCoinEvents(parts)
		byWallet[k.Name].add(x, ParseSignedTransaction(whole[0]))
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

// distinctSignatures returns the events that record wallets' signatures, in their original form, oldest first and without duplicates.
// Duplicates occur because a signature that an earlier restore has recounted appears in two logs.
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

// transactionKey returns a map key that is the same for all events about one transaction of one wallet.
func (e Event) transactionKey() string { return e.SubjectID + " " + ParseSignedTransaction(e).ID }

// coinsByTransaction collects the extra events that list the coins (inputs) of large transactions. It groups them by transactionKey, and
// drops duplicates.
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
	// spendOf maps the id of a transaction to its spend. The spend may have changed or expired since it was put in the map.
	spendOf map[string]*spend
}

// newRecount starts the recount of one wallet. It first puts back the spends and withdrawal ids that have expired since the backup. A fee
// bump in the lost log may have extended their life, and only these records say which inputs the fee bump shares with earlier transactions.
// Records that no fee bump extends will expire again.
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

// findSpend returns the spend to which a lost transaction belongs. It also returns, as shared, the inputs that this transaction has in
// common with every transaction that it replaces. shared is empty if the log shows no such input.
//
// A later transaction counts as a replacement if it consumes one of the shared inputs. Returning too many inputs would therefore let a
// withdrawal be paid twice.
func (r *recount) findSpend(s *State, c *SignTransfer, replaces string) (before *spend, shared []string) {
	before, shared = s.Wallets().spendToJoin(c, c.Transfer.Hash()), c.Consumes
	earlier := r.spendOf[replaces]
	if earlier != nil && replaces != "" {
		p, live := s.spends.Get(earlier.id())
		switch {
		case !live:
		case c.Nonce != nil, len(shared) == 0 && len(p.Consumes) == 1, strings.HasPrefix(p.Consumes[0], lostMark):
			// The spend consumes a nonce, a single input or a placeholder, so its list cannot get any shorter.
			return p, p.Consumes
		// The replacement has kept some of the spend's inputs, but the log does not say which.
		case len(shared) == 0:
			return p, nil
		case len(intersection(p.Consumes, shared)) > 0:
			before = p
		}
	}
	linked := len(before.Signings) > 0
	if linked {
		shared = intersection(before.Consumes, shared)
	}
	// A withdrawal id can also link the transaction to an earlier transaction. Keep only the inputs that the two share, as
	// decision.checkWalletWithdrawalReuse does.
	for _, id := range c.Transfer.walletWithdrawalIDs() {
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
	// The replaced transaction's spend has already expired, because the restored rules have a shorter period.
	case earlier != nil:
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
	// No shared input is known, so the spend consumes a placeholder. Only this very transaction can then join the spend: see Rejoin.
	if len(shared) == 0 {
		shared = []string{c.Transfer.lostInputsPrefix() + formatUint(x.index)}
	}
	// The fields Rules and Approval stay unset. A later fee bump therefore needs the same approval as a new transfer would.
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
	// The event does not say whether a second service confirmed the withdrawal ids. To be safe, they are remembered for as long as
	// confirmed ids are.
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

// rebuildCommand rebuilds the SignTransfer command of a lost transaction, as far as the transaction's event allows.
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
		// The log does not say whether this allowance replaced the earlier allowance or added to it. Assume that it added, because the sum
		// is an upper bound.
		if paid.Allowance {
			p.Allowance = AddsAllowance
		}
		c.Transfer.Payments = append(c.Transfer.Payments, p)
	}
	return c
}

// lostMark begins every placeholder that stands for the unknown inputs of a recounted transaction: see lostInputsPrefix.
const lostMark = "lost/"

// lostInputsPrefix returns the prefix of a placeholder for a transfer's inputs. A restore records the placeholder in spend.Consumes if the
// lost event does not name the real inputs.
//
// The prefix includes a hash of the payments, because the event may come from an unsigned log. If a forged event understates the payments,
// the real transaction does not match the placeholder, and so cannot get past the limits.
func (t *Transfer) lostInputsPrefix() string {
	text := fmt.Appendln(nil, t.ChainID, t.From)
	for _, p := range t.Payments {
		text = fmt.Appendln(text, p.To, p.Token, p.Amount.Int())
	}
	return fmt.Sprintf("%s%x/", lostMark, sha256.Sum256(text))
}

// MatchRestoredSpend lets replicas recognise a transaction that a restore has already counted, so that they treat it as a repeat. If the
// restore recorded a placeholder for the transaction's inputs, Rejoin sets c.Consumes to that placeholder.
//
// hasID reports whether the transaction has the given id. The proposer must call Rejoin, because replicas never see the transaction's
// bytes.
func (ws Wallets) MatchRestoredSpend(c *SignTransfer, hasID func(string) bool) {
	prefix := c.Transfer.lostInputsPrefix()
	// Search the withdrawal ids as well as the spends, because an id can be remembered after its spend has expired.
	for _, id := range c.Transfer.walletWithdrawalIDs() {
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
