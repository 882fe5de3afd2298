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
func (e Event) SignedByWallet() bool {
	return (e.Action == OpSignTransfer || e.Action == OpSignRescue) && strings.HasPrefix(e.Subject, WalletSubject("")) && e.To != coinsEvent
}

// SignedAt is when that was: before the event's time, if a restore has counted the signature again.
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
	// Unlisted is the number of their payments that count against no limit, because the restored rules lack the asset or the recipient.
	Unlisted int
}

// CountAgain adds what wallets signed in a lost epoch to their limits, withdrawal ids, allowances and history, on a state that nobody
// serves. No rule is checked, because the signatures exist. Each signature takes one index, from the given one on. Events that are not
// signatures of a wallet in this state are ignored, and so are copies.
func (m *Machine) CountAgain(index uint64, now Time, lost []Event) (all []Recounted, events []Event) {
	byWallet := map[KeyName]*recount{}
	for _, e := range distinctSignatures(lost) {
		k := m.work.KeyRecordByID(KeyID(e.SubjectID))
		if k == nil || m.work.Wallets().Of(k.Name) == nil {
			continue
		}
		if byWallet[k.Name] == nil {
			byWallet[k.Name] = newRecount(m.work, k.Name)
		}
		x := m.alone(index, Entry{Command: SignTransfer{}.Command(e.Action), Actor: e.Actor, Time: now}, e.Time)
		byWallet[k.Name].add(x, ReadSigned(e))
		x.emit(Event{Subject: e.Subject, SubjectID: e.SubjectID, Version: e.Version, To: e.To, Detail: e.Detail})
		events = append(events, x.events...)
		index++
	}
	m.work.slide()
	for _, r := range byWallet {
		all = append(all, r.Recounted)
	}
	slices.SortFunc(all, func(a, b Recounted) int { return cmp.Compare(a.Wallet, b.Wallet) })
	return all, events
}

// distinctSignatures returns the signatures as they were first recorded, the oldest first. A signature that an earlier restore has counted
// is in two logs.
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

// recount counts the lost signatures of one wallet.
type recount struct {
	Recounted
	spendOf map[string]string // the id of a spend, by the id of one of its transactions
}

func newRecount(s *State, name KeyName) *recount {
	r := &recount{Recounted{Wallet: name}, map[string]string{}}
	for _, p := range ofWallet(s.spends, name) {
		for _, g := range p.Signings {
			r.spendOf[g.ID] = p.id()
		}
	}
	return r
}

func (r *recount) add(x *execution, t SignedTransaction) {
	s, w := x.state, x.state.Wallets().Of(r.Wallet)
	c, chain := r.command(w, t), w.chain(t.ChainID)
	hash := c.Transfer.Hash()
	before := s.Wallets().replaced(&c, hash)
	if p, has := s.spends.Get(r.spendOf[t.Replaces]); has && t.Replaces != "" {
		before, c.Consumes = p, p.Consumes
	}
	if len(c.Consumes) == 0 { // the event does not name its inputs, so only the same transaction can join this one: see Rejoin
		c.Consumes = []string{c.Transfer.lostPrefix() + formatUint(x.index)}
	}
	// Without Rules and Approval, a fee bump needs whatever approval the transfer itself would need.
	g := signing{Transfer: hash, Payments: chain.counted(&c.Transfer), Fee: c.Fee, ID: t.ID, At: x.first}
	if s.FeatureLevel() >= WayOutLevel {
		g.By = cmp.Or(cmp.Or(before.signing(hash), &g).By, x.entry.Actor)
	}
	next := before.with(g, c.Consumes)
	if len(before.Signings) == 0 {
		next.Index = x.index
	} else {
		before.remove(s, w)
	}
	next.put(s, w)
	r.spendOf[t.ID] = next.id()
	c.bindWithdrawals(s, w, next, x.first, nil)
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

// command rebuilds as much of a transaction as its event has.
func (r *recount) command(w *Wallet, t SignedTransaction) SignTransfer {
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

// lostPrefix begins what a recounted transfer consumes if its event does not say. It covers the payments, so that an event which
// understates them, in a log that nobody has signed, cannot get a transaction past the limits.
func (t *Transfer) lostPrefix() string {
	text := fmt.Appendln(nil, t.ChainID, t.From)
	for _, p := range t.Payments {
		text = fmt.Appendln(text, p.To, p.Token, p.Amount.Int())
	}
	return fmt.Sprintf("lost/%x/", sha256.Sum256(text))
}

// Rejoin makes a transaction that a restore has counted consume what the restore recorded for it, so that replicas take it for a
// repeat. hasID reports whether the transaction has the given id. The proposer decides this, because replicas never see the bytes.
func (ws Wallets) Rejoin(c *SignTransfer, hasID func(string) bool) {
	prefix := c.Transfer.lostPrefix()
	for _, id := range c.Transfer.withdrawals() { // an id can outlive its spend
		u, has := ws.state.withdrawals.Get(inWallet(c.Name, id))
		if has && len(u.Consumes) == 1 && strings.HasPrefix(u.Consumes[0], prefix) && hasID(u.Last) {
			c.Consumes = u.Consumes
			return
		}
	}
	prefix = inWallet(c.Name, prefix)
	ws.state.windows.consumed.Ascend(prefix, func(consumed string, p *spend) bool {
		inside := strings.HasPrefix(consumed, prefix)
		if inside && slices.ContainsFunc(p.Signings, func(g signing) bool { return hasID(g.ID) }) {
			c.Consumes = p.Consumes
			return false
		}
		return inside
	})
}
