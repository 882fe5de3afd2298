package fsm

import (
	"fmt"
	"math/big"
	"strings"
)

// A limit's record of misuse is raised by the entry that spends the limit. The record therefore costs no extra write, and each
// crossing of a threshold counts once.

// fullness is how far a limit is spent.
type fullness uint8

const (
	ample fullness = iota
	nearlySpent
	exhausted
)

// fullnessOf returns how far a limit is spent. From four fifths on, it is nearly spent. A limit of zero means no limit.
func fullnessOf(spent, limit *big.Int) fullness {
	switch {
	case limit.Sign() == 0:
		return ample
	case spent.Cmp(limit) >= 0:
		return exhausted
	case new(big.Int).Mul(spent, big.NewInt(5)).Cmp(new(big.Int).Mul(limit, big.NewInt(4))) >= 0:
		return nearlySpent
	}
	return ample
}

// raiseLimitMisuse raises a record of misuse if the entry has taken a limit to a higher fullness.
func (x *execution) raiseLimitMisuse(before, after fullness, m Misuse) {
	if after <= before || !x.state.Misuses().Recorded() {
		return
	}
	if m.Kind = LimitNearlySpent; after == exhausted {
		m.Kind = LimitExhausted
	}
	m.First, m.Last, m.Count = x.state.now, x.state.now, 1
	x.raiseMisuse(m.Cleaned())
}

// fullness returns how far the limit would be spent after the further amount. Of operations and bytes, the fuller counts.
func (a allowance) fullness(more Amount) fullness {
	spent, n := a.spent.plus(more), func(n uint64) *big.Int { return new(big.Int).SetUint64(n) }
	return max(fullnessOf(n(spent.Operations), n(a.limit.Operations)), fullnessOf(n(spent.Bytes), n(a.limit.Bytes)))
}

// noteSpent raises a record for each usage limit of the key that a node's report has nearly spent or exhausted. by is the latest
// caller on that node.
func (x *execution) noteSpent(k *Key, before, after Use, by Actor) {
	if validText("", string(by), maxActor) != nil {
		by = ""
	}
	was := x.state.Ledger().allowances(k, &before, 0)
	for i, is := range x.state.Ledger().allowances(k, &after, 0) {
		if from, to := was[i].fullness(Amount{}), is.fullness(Amount{}); to > from {
			detail := fmt.Sprintf("it has spent %s of its usage limit (%s)", is.spent.needs(), is.limit)
			x.raiseLimitMisuse(from, to, Misuse{Who: by, Key: k.Name, Detail: detail})
		}
	}
}

// MayHaveCrossedLimit reports whether the uses that nodes have reserved may have taken a key's limit to 80 % or 100 %. The nodes then
// report what they have spent without delay.
func (l Ledger) MayHaveCrossedLimit(id KeyID) bool {
	k := l.state.KeyRecordByID(id)
	if k == nil || !l.state.Misuses().Recorded() {
		return false
	}
	u := l.current(k)
	held := UseAccount{Blocks: u.Limited.Blocks}.Total()
	for _, a := range l.allowances(k, &u, 0) {
		if a.fullness(held) > a.fullness(Amount{}) {
			return true
		}
	}
	return false
}

// noteLimits raises a record for each limit of the wallet that the transaction nearly spends or exhausts. Call it before the
// transaction is counted.
func (d *decision) noteLimits(x *execution) {
	for _, use := range d.limits {
		var l *Limit // nil for the limit on fees
		what := "in fees"
		if use.To != nil {
			l = &Limit{Asset: use.Asset, To: use.To}
			what = "to " + l.describeDestinations()
		}
		if use.PerPeriod == "" {
			continue
		}
		a, _ := d.chain.assetNamed(use.Asset)
		id, limit := d.wallet.totalID(use.ChainID, l), use.PerPeriod.units(a.Decimals)
		x.raiseLimitMisuse(fullnessOf(d.state.windows.total(id), limit), fullnessOf(use.Spent.units(a.Decimals), limit), Misuse{
			Who: x.entry.Actor, Key: d.Name, Which: strings.TrimPrefix(id, string(d.Name)), Action: string(d.op),
			Credential: x.entry.Credential.Serial,
			Detail: fmt.Sprintf("it has spent %s of its limit of %s %s %s on %s", use.Spent, use.PerPeriod, use.Asset, what,
				d.chainName()),
		})
	}
}
