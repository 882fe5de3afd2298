package fsm

import (
	"fmt"
	"math/big"
	"slices"
)

// A wallet's spending limits apply to a sliding window of time. These constants bound the memory that the windows use. A transaction with
// one payment takes about 1 KB on each node until it leaves its window.
const (
	// MaxSpends is the largest number of spends in one wallet's window. MaxAllSpends is the largest number for all wallets together.
	MaxSpends    = 1_000_000
	MaxAllSpends = 2_000_000

	// maxSignings is the largest number of different transfers that may replace each other in one spend. Fee bumps and a cancellation do
	// not count.
	maxSignings = 32
)

// spend is a set of signed transactions that replace each other, so that the blockchain accepts at most one of them. The whole set
// therefore counts only once against each limit. It is charged the largest amount that any of its transactions would add to that limit.
type spend struct {
	Wallet  KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	Index   uint64  `cbor:"2,keyasint,omitempty" level:"2"` // the log index of the first transaction
	ChainID uint64  `cbor:"3,keyasint,omitempty" level:"2"`
	// Consumes lists the nonce or inputs that every transaction of the set uses up: see SignTransfer. To join the set, a transaction must
	// use one of them. Sharing an input with only some of the transactions is not enough, because then two transactions of the set could
	// both be mined.
	Consumes []string  `cbor:"4,keyasint,omitempty" level:"2"`
	Signings []signing `cbor:"5,keyasint,omitempty" level:"2"` // sorted from oldest to newest
}

// signing records one transfer within a spend. It stands for all the signed transactions that make this transfer, which differ only in
// their fees.
type signing struct {
	Transfer [32]byte  `cbor:"1,keyasint,omitzero"` // the result of Transfer.Hash
	Payments []Payment `cbor:"2,keyasint,omitempty"`
	Fee      Units     `cbor:"3,keyasint,omitempty"` // the highest fee among the transactions
	// ID identifies the latest of the transactions. At is the time at which that transaction was signed.
	ID string `cbor:"4,keyasint,omitempty"`
	At Time   `cbor:"5,keyasint,omitempty"`
	// Rules is the value that Wallet.Revision had when the latest transaction was signed.
	Rules uint64 `cbor:"6,keyasint,omitempty"`
	// Approval holds the terms that the transfer's approvers have signed. It is nil if the transfer needed no approval.
	Approval *approvedTerms `cbor:"7,keyasint,omitempty"`
	Rescue   *rescueCharge  `cbor:"8,keyasint,omitempty" level:"3"`
	By       Actor          `cbor:"9,keyasint,omitempty" level:"3"` // the caller who asked for the first transaction
}

type approvedTerms struct {
	FeeCeiling Units `cbor:"1,keyasint,omitempty"`
	// Wallet reports that the wallet's own approvers approved the transfer, and not only the approvers of the key's class.
	Wallet bool `cbor:"2,keyasint,omitempty"`
}

// windowIndex holds running totals and lookup tables for the wallets' sliding windows. It is derived from the records of spends,
// withdrawals and allowances. With it, the cost of checking a transaction does not depend on the number of those records.
type windowIndex struct {
	// totals holds the amount charged to each limit, under the id that Wallet.totalID returns. It also holds each wallet's counters, such
	// as spendCount.
	totals sorted[string, *big.Int]
	// consumed finds a spend by its wallet and by a nonce or input that it consumes.
	consumed sorted[string, *spend]
	// ends holds the records that will expire, sorted by their expiry time.
	ends sorted[string, expiring]
}

// These are the names of the counters that windowIndex.totals keeps for each wallet, in addition to the amounts.
const (
	spendCount      = "spends"
	allowanceCount  = "allowances"
	withdrawalCount = "withdrawals"
)

// expiring pairs a record with the time at which its expire method must be called.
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

func expiryIndexKey(at Time, id string) string { return fmt.Sprintf("%016x%s", int64(at), id) }

// slideWindows removes the records that have become too old for their wallet's window. It runs for every log entry, using the log's time,
// as the expiry of request ids does. The records of an idle wallet are thus removed too, and take no memory.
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

// At returns the state as it will be at time t if no entry is applied before then. Queries about wallets need it, because old spends leave
// a wallet's window as time passes.
func (s *State) At(t Time) *State {
	next := s.copyPublished()
	next.advance(t)
	next.slideWindows()
	return next
}

// rulesForChain returns the wallet's rules for the blockchain with the given id. If the wallet has no such rules, the field ChainRules of
// the result is nil.
func (w *Wallet) rulesForChain(id uint64) chainView { return w.Account.Chain.view(w.Rules.Chain(id)) }

// totalID returns the id under which windowIndex.totals keeps the amount charged to limit l. If l is nil, it returns the id for the sum of
// the fees on that chain.
func (w *Wallet) totalID(chain uint64, l *Limit) string {
	if l == nil {
		return walletRecordID(w.Key, formatUint(chain))
	}
	return walletRecordID(w.Key, formatUint(chain)+" "+l.Asset+" "+l.To[0])
}

// charges returns the amounts that one transaction adds to the wallet's running totals, keyed by the id of each total.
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

// charges returns the amounts that the spend adds to the wallet's running totals, keyed by the id of each total. At most one of its
// transactions can be mined, so each amount is the largest among the transactions.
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

// link adds the spend to the indexes by consumed nonce or input, and by expiry time. unlink removes it from them. unlink must be given the
// same wallet record as link, because the expiry time depends on the wallet's rules.
func (p *spend) link(s *State, w *Wallet) {
	for _, c := range p.Consumes {
		s.windows.consumed.Set(walletRecordID(p.Wallet, c), p)
	}
	s.windows.ends.Set(expiryIndexKey(p.end(w), p.id()), expiring{p.end(w), p})
}

func (p *spend) unlink(s *State, w *Wallet) {
	for _, c := range p.Consumes {
		s.windows.consumed.Delete(walletRecordID(p.Wallet, c))
	}
	s.windows.ends.Delete(expiryIndexKey(p.end(w), p.id()))
}

// addToTotals adds the spend's amounts to the wallet's running totals if by is 1, and subtracts them if by is -1.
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

// expire drops the spend's oldest signing, which has left the window. The signings that replaced it still count against the limits until
// they leave the window too.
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

// spendToJoin returns the spend to which a new transaction belongs. The transaction joins an existing spend if it consumes a nonce or input
// that all of that spend's transactions consume. If several spends qualify, a spend that already has the same transfer is preferred,
// because that transfer may have been approved. If none qualifies, the result is a new spend without signings.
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

// replaceWalletRules stores a wallet's new rules, and recounts the spends in its window against the new limits. The recount delays every
// later log entry, so it is skipped if the new rules change only amounts. That is the usual case when limits are tightened during an
// attack.
func (s *State) replaceWalletRules(was, next *Wallet) {
	s.wallets.Set(next.Key, next)
	samePeriod := next.Rules.Period == was.Rules.Period
	if samePeriod && slices.EqualFunc(next.Rules.Chains, was.Rules.Chains, next.Account.Chain.sameGroups) {
		return
	}
	heirs, totals := map[*Limit]string{}, map[string]*big.Int{}
	for _, before := range recordsOfWallet(s.spends, next.Key) {
		p := before.recountedUnderRules(next.rulesForChain(before.ChainID), was.rulesForChain(before.ChainID), heirs)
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

// forgetAmounts removes a wallet's running totals of amounts, and keeps its counters, such as spendCount. After the wallet's name, the id
// of a total begins with a digit, and the id of a counter does not.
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

// sameGroups reports whether rules a and b group payments in the same way, so that every payment is charged to the same running total under
// both.
func (f Family) sameGroups(a, b ChainRules) bool {
	return a.ChainID == b.ChainID && slices.Equal(f.view(&a).assets(), f.view(&b).assets()) &&
		slices.EqualFunc(a.Limits, b.Limits, func(a, b Limit) bool { return a.Asset == b.Asset && slices.Equal(a.To, b.To) && a.sameParts(&b) })
}

// recountedUnderRules returns the spend as it must be counted after a chain's rules have changed from was to chain.
//
// A limit can cover several destinations. If the new rules drop the destination of a past payment, the payment is charged to a remaining
// destination of its old limit. Otherwise, removing an address from a list would free the amount that was paid to it. heirs caches the
// results of ChainRules.remainingDestination.
func (p *spend) recountedUnderRules(chain, was chainView, heirs map[*Limit]string) *spend {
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
