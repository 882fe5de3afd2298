package fsm

import (
	"fmt"
	"math/big"
	"strings"
)

// This file raises alerts when a usage limit or a wallet's limit is nearly spent or exhausted. The log entry that records the spending also
// records the Misuse. The alert therefore costs no extra write, and each crossing of a threshold is counted exactly once.

// fullness says how much of a limit has been spent, in three grades.
type fullness uint8

const (
	ample fullness = iota
	nearlySpent
	exhausted
)

// fullnessOf compares the amount spent with a limit. The limit counts as nearly spent from 80 % on. A limit of zero means no limit.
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

// raiseLimitMisuse records a Misuse, which raises an alert, if a limit has just become nearly spent or exhausted. before and after say how
// full the limit was before and after the current log entry.
func (x *execution) raiseLimitMisuse(before, after fullness, m Misuse) {
	if after <= before || !x.state.Misuses().AreSupported() {
		return
	}
	if m.Kind = LimitNearlySpent; after == exhausted {
		m.Kind = LimitExhausted
	}
	m.First, m.Last, m.Count = x.state.now, x.state.now, 1
	x.raiseMisuse(m.Cleaned())
}

// fullness returns how full the usage limit would be if the amount in more were spent too. A limit can restrict both operations and bytes,
// and the result is for whichever is closer to exhaustion.
func (a allowance) fullness(more Amount) fullness {
	spent, n := a.spent.plus(more), func(n uint64) *big.Int { return new(big.Int).SetUint64(n) }
	return max(fullnessOf(n(spent.Operations), n(a.limit.Operations)), fullnessOf(n(spent.Bytes), n(a.limit.Bytes)))
}

// noteSpent raises an alert for each of the key's usage limits that has become nearly spent or exhausted through a node's report of uses.
// by is the identity that last used the key on that node.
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

// MayHaveCrossedLimit reports whether one of a key's usage limits may have reached 80 % or 100 % without the cluster knowing yet. Nodes
// reserve uses in advance, and the check assumes that they have spent them all. If it is true, the nodes report their actual uses without
// delay.
func (l Ledger) MayHaveCrossedLimit(id KeyID) bool {
	k := l.state.KeyRecordByID(id)
	if k == nil || !l.state.Misuses().AreSupported() {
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

// raiseLimitAlerts raises an alert for each of the wallet's limits that the transaction makes nearly spent or exhausted. Call it before the
// transaction is added to the wallet's totals.
func (d *decision) raiseLimitAlerts(x *execution) {
	for _, use := range d.limits {
		var l *Limit // stays nil if this is the limit on fees, which has no destinations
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
