package fsm

import (
	"fmt"
	"math/big"
	"slices"
)

// Limits of the sliding windows. A transaction with one payment takes about 1 KB on each node until it leaves its window.
const (
	// MaxSpends bounds the spends inside one wallet's window, and MaxAllSpends the spends of all wallets together.
	MaxSpends    = 1_000_000
	MaxAllSpends = 2_000_000

	maxSignings = 32 // different transfers that replace each other. Fee bumps and a cancellation do not count
)

// spend is a set of signed transactions of which a chain accepts at most one. It counts once against each limit, with the largest
// amount that any of them has for it.
type spend struct {
	Wallet  KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	Index   uint64  `cbor:"2,keyasint,omitempty" level:"2"` // the log index of the first transaction
	ChainID uint64  `cbor:"3,keyasint,omitempty" level:"2"`
	// Consumes is what every transaction of the set uses up: see SignTransfer. Sharing an input with only some of the
	// transactions is not enough, because then two of the set could both be mined.
	Consumes []string  `cbor:"4,keyasint,omitempty" level:"2"`
	Signings []signing `cbor:"5,keyasint,omitempty" level:"2"` // the oldest first
}

// signing stands for the transactions of a spend that make the same transfer and differ in their fees.
type signing struct {
	Transfer [32]byte  `cbor:"1,keyasint,omitzero"` // its hash
	Payments []Payment `cbor:"2,keyasint,omitempty"`
	Fee      Units     `cbor:"3,keyasint,omitempty"` // the highest
	ID       string    `cbor:"4,keyasint,omitempty"` // of the latest transaction, like At and Rules
	At       Time      `cbor:"5,keyasint,omitempty"`
	Rules    uint64    `cbor:"6,keyasint,omitempty"` // the wallet's Revision
	// Approval holds the terms that the transfer's approvers have signed. It is nil if the transfer needed no approval.
	Approval *approvedTerms `cbor:"7,keyasint,omitempty"`
	Rescue   *rescueCharge  `cbor:"8,keyasint,omitempty" level:"3"`
	By       Actor          `cbor:"9,keyasint,omitempty" level:"3"` // who asked for the first transaction
}

type approvedTerms struct {
	FeeCeiling Units `cbor:"1,keyasint,omitempty"`
	Wallet     bool  `cbor:"2,keyasint,omitempty"` // by the wallet's approvers, and not only by those of its class
}

// windowIndex is derived from spends, withdrawals and allowances, so that the cost of a decision does not depend on how many there are.
type windowIndex struct {
	totals   sorted[string, *big.Int] // see Wallet.totalID and the counters below
	consumed sorted[string, *spend]   // by wallet and what it consumes
	ends     sorted[string, expiring] // by time
}

// What windows.totals counts for each wallet, beside amounts.
const (
	spendCount      = "spends"
	allowanceCount  = "allowances"
	withdrawalCount = "withdrawals"
)

// expiring is a record that changes at a time.
type expiring struct {
	at     Time
	record interface{ expire(*State) }
}

func newWindows() windowIndex {
	return windowIndex{newSorted[string, *big.Int](), newSorted[string, *spend](), newSorted[string, expiring]()}
}

func (w windowIndex) copy() windowIndex {
	return windowIndex{w.totals.copy(), w.consumed.copy(), w.ends.copy()}
}

func (w windowIndex) total(id string) *big.Int {
	if n, has := w.totals.Get(id); has {
		return n
	}
	return new(big.Int)
}

func (w windowIndex) add(id string, n *big.Int) {
	if sum := new(big.Int).Add(w.total(id), n); sum.Sign() == 0 {
		w.totals.Delete(id)
	} else {
		w.totals.Set(id, sum)
	}
}

func (w windowIndex) count(wallet KeyName, what string) int64 {
	return w.total(walletRecordID(wallet, what)).Int64()
}

func endID(at Time, id string) string { return fmt.Sprintf("%016x%s", int64(at), id) }

// slideWindows removes the records that have left their windows. Like the expiry of request ids, it follows the log's
// time on every entry, so an idle wallet takes no memory.
func (s *State) slideWindows() { s.slideWindowsTo(s.now) }

func (s *State) slideWindowsTo(t Time) {
	for {
		_, first, has := s.windows.ends.Min()
		if !has || first.at.After(t) {
			return
		}
		first.record.expire(s)
	}
}

// At returns the state as it will be at t if no entry is applied before then. It serves queries about wallets, whose windows slide.
func (s *State) At(t Time) *State {
	next := s.copyPublished()
	next.advance(t)
	next.slideWindows()
	return next
}

// rulesForChain returns the wallet's rules for a chain. The view's ChainRules is nil if the wallet has no rules for that chain.
func (w *Wallet) rulesForChain(id uint64) chainView { return w.Account.Chain.view(w.Rules.Chain(id)) }

// totalID returns the id of a limit's running total. If l is nil, it returns the id of the total of the chain's fees.
func (w *Wallet) totalID(chain uint64, l *Limit) string {
	if l == nil {
		return walletRecordID(w.Key, formatUint(chain))
	}
	return walletRecordID(w.Key, formatUint(chain)+" "+l.Asset+" "+l.To[0])
}

// charges is what one transaction adds to each total.
func (g signing) charges(w *Wallet, chain chainView) map[string]*big.Int {
	all := map[string]*big.Int{w.totalID(chain.ChainID, nil): g.Fee.Int()}
	charge := func(id string, n *big.Int) {
		if before := all[id]; before != nil {
			n.Add(n, before)
		}
		all[id] = n
	}
	for _, p := range g.Payments {
		l := chain.limitOf(p)
		if l == nil {
			continue
		}
		id := w.totalID(chain.ChainID, l)
		charge(id, p.Amount.Int())
		for _, part := range l.parts(&g, p) {
			charge(id+part.suffix, p.Amount.Int())
		}
	}
	return all
}

// charges is what the spend adds to each total.
func (p *spend) charges(w *Wallet) map[string]*big.Int {
	all, chain := map[string]*big.Int{}, w.rulesForChain(p.ChainID)
	if chain.ChainRules == nil {
		return all
	}
	for _, g := range p.Signings {
		for id, n := range g.charges(w, chain) {
			if largest := all[id]; largest == nil || n.Cmp(largest) > 0 {
				all[id] = n
			}
		}
	}
	return all
}

func (p *spend) id() string { return walletRecordID(p.Wallet, fmt.Sprintf("%016x", p.Index)) }

func (p *spend) end(w *Wallet) Time { return p.Signings[0].At.Add(w.Rules.Period) }

// link indexes the spend by what it consumes and by when it expires. unlink undoes that, and must be given the same wallet record.
func (p *spend) link(s *State, w *Wallet) {
	for _, c := range p.Consumes {
		s.windows.consumed.Set(walletRecordID(p.Wallet, c), p)
	}
	s.windows.ends.Set(endID(p.end(w), p.id()), expiring{p.end(w), p})
}

func (p *spend) unlink(s *State, w *Wallet) {
	for _, c := range p.Consumes {
		s.windows.consumed.Delete(walletRecordID(p.Wallet, c))
	}
	s.windows.ends.Delete(endID(p.end(w), p.id()))
}

// addToTotals adds the spend to the totals (1), or takes it off them (-1).
func (p *spend) addToTotals(s *State, w *Wallet, by int64) {
	sign := big.NewInt(by)
	for id, n := range p.charges(w) {
		s.windows.add(id, n.Mul(n, sign))
	}
	s.windows.add(walletRecordID(p.Wallet, spendCount), sign)
}

func (p *spend) put(s *State, w *Wallet) {
	s.spends.Set(p.id(), p)
	p.link(s, w)
	p.addToTotals(s, w, 1)
}

func (p *spend) remove(s *State, w *Wallet) {
	s.spends.Delete(p.id())
	p.unlink(s, w)
	p.addToTotals(s, w, -1)
}

// expire drops the oldest signing. Later replacements count until they leave the window themselves.
func (p *spend) expire(s *State) {
	w, next := s.Wallets().Of(p.Wallet), *p
	p.remove(s, w)
	if next.Signings = p.Signings[1:]; len(next.Signings) > 0 {
		next.put(s, w)
	}
}

func (p *spend) signing(transfer [32]byte) *signing {
	if i := slices.IndexFunc(p.Signings, func(g signing) bool { return g.Transfer == transfer }); i >= 0 {
		return &p.Signings[i]
	}
	return nil
}

// withSigning returns a copy of the spend that includes one more transaction.
func (p *spend) withSigning(g signing, consumes []string) *spend {
	next := *p
	if len(p.Signings) == 0 {
		next.Consumes = consumes
	} else {
		next.Consumes = slices.DeleteFunc(slices.Clone(p.Consumes), func(c string) bool { return !slices.Contains(consumes, c) })
	}
	if before := p.signing(g.Transfer); before != nil && before.Fee.Int().Cmp(g.Fee.Int()) > 0 {
		g.Fee = before.Fee
	}
	next.Signings = append(slices.DeleteFunc(slices.Clone(p.Signings), func(o signing) bool { return o.Transfer == g.Transfer }), g)
	return &next
}

// spendToJoin returns the spend that a new transaction joins: a spend whose transactions all consume something that
// the new transaction consumes too. Among several it prefers a spend with the same transfer, which may have an
// approval. If there is no such spend, it returns a new spend without signings.
func (ws Wallets) spendToJoin(c *SignTransfer, transfer [32]byte) *spend {
	found := &spend{Wallet: c.Name, ChainID: c.Transfer.ChainID}
	for _, consumed := range c.Consumes {
		p, has := ws.state.windows.consumed.Get(walletRecordID(c.Name, consumed))
		if has && (len(found.Signings) == 0 || found.signing(transfer) == nil && p.signing(transfer) != nil) {
			found = p
		}
	}
	return found
}

// replaceWalletRules stores a wallet's new rules, and counts the spends inside its window against them. Every later entry
// waits for this work, so it is skipped for rules that only change amounts, as a tightening during an attack does.
func (s *State) replaceWalletRules(was, next *Wallet) {
	s.wallets.Set(next.Key, next)
	samePeriod := next.Rules.Period == was.Rules.Period
	if samePeriod && slices.EqualFunc(next.Rules.Chains, was.Rules.Chains, next.Account.Chain.sameGroups) {
		return
	}
	heirs, totals := map[*Limit]string{}, map[string]*big.Int{}
	for _, before := range recordsOfWallet(s.spends, next.Key) {
		p := before.underRules(next.rulesForChain(before.ChainID), was.rulesForChain(before.ChainID), heirs)
		if p != before || !samePeriod {
			before.unlink(s, was)
			s.spends.Set(p.id(), p)
			p.link(s, next)
		}
		for id, n := range p.charges(next) {
			if sum := totals[id]; sum != nil {
				n.Add(n, sum)
			}
			totals[id] = n
		}
	}
	s.windows.forgetAmounts(next.Key)
	for id, n := range totals {
		s.windows.add(id, n)
	}
	s.slideWindows()
}

// forgetAmounts removes a wallet's running totals and keeps its counters. Only the ids of running totals begin with a digit.
func (w windowIndex) forgetAmounts(wallet KeyName) {
	var ids []string
	w.totals.Ascend(walletRecordID(wallet, "0"), func(id string, _ *big.Int) bool {
		if id >= walletRecordID(wallet, ":") {
			return false
		}
		ids = append(ids, id)
		return true
	})
	for _, id := range ids {
		w.totals.Delete(id)
	}
}

// sameGroups reports whether every payment counts against the same total under both rules.
func (f Family) sameGroups(a, b ChainRules) bool {
	return a.ChainID == b.ChainID && slices.Equal(f.view(&a).assets(), f.view(&b).assets()) &&
		slices.EqualFunc(a.Limits, b.Limits, func(a, b Limit) bool { return a.Asset == b.Asset && slices.Equal(a.To, b.To) && a.sameParts(&b) })
}

// underRules returns the spend as it counts under a chain's new rules. If the new rules drop a payment's destination,
// the payment still counts against the limit that has the rest of its group. Otherwise removing an address from a
// list would free the amount that was paid to it. heirs caches ChainRules.remainingDestination.
func (p *spend) underRules(chain, was chainView, heirs map[*Limit]string) *spend {
	if chain.ChainRules == nil || was.ChainRules == nil {
		return p
	}
	next := p
	for i, g := range p.Signings {
		for j, paid := range g.Payments {
			before := was.limitOf(paid)
			if before == nil || chain.limitOf(paid) != nil {
				continue
			}
			if _, known := heirs[before]; !known {
				heirs[before] = chain.remainingDestination(before, was.ChainRules)
			}
			if heirs[before] == "" {
				continue
			}
			if next == p {
				next = p.clone()
			}
			next.Signings[i].Payments[j].To = heirs[before]
		}
	}
	return next
}

func (p *spend) clone() *spend {
	next := *p
	next.Signings = slices.Clone(p.Signings)
	for i, g := range p.Signings {
		next.Signings[i].Payments = slices.Clone(g.Payments)
	}
	return &next
}

func (s *restoration) restoreSpend(p *spend) error {
	w := s.state.Wallets().Of(p.Wallet)
	if w == nil || len(p.Signings) == 0 {
		return invalid("a spend needs a wallet and a transaction")
	}
	p.link(s.state, w)
	p.addToTotals(s.state, w, 1)
	return nil
}
