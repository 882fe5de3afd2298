package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// WhyLooser returns the reason why the new rules r may be looser than the old rules was, or "" if they are provably at least as tight. "At
// least as tight" means two things for every sequence of transactions that the new rules allow. The old rules allow the sequence too, and
// they demand no more approvals, or confirmations by a second service, than the new rules do.
func (r *WalletRules) WhyLooser(was *WalletRules, f Family) string {
	moreApprovers := was.Approvers.Count != 0 && r.Approvers.group() == was.Approvers.group() && r.Approvers.Count >= was.Approvers.Count
	switch {
	case r.Descriptor != was.Descriptor:
		return "the descriptor decides permanently whose keys can spend the wallet's funds"
	case r.Period < was.Period:
		return "the period is shorter"
	case r.Approvers.Passkeys > was.Approvers.Passkeys:
		return "more approvals may come from passkeys"
	case r.Approvers != was.Approvers && !moreApprovers:
		return "fewer people, or others, approve"
	case r.Rescue != was.Rescue:
		return "the rescue address changes"
	case r.Addresses > was.Addresses:
		return "the range of addresses grows"
	case !isCountAtLeastAsStrict(r.ChangeAddresses, was.ChangeAddresses):
		return "change can go to more addresses"
	case !isCountAtLeastAsStrict(r.StopAfterRefusals, was.StopAfterRefusals):
		return "the wallet stops after more refusals, or never"
	case !subset(was.DenyLists, r.DenyLists):
		return "a deny list no longer applies"
	}
	for _, m := range r.Messages {
		if !was.allowsMessage(m) {
			return causeNewMessages + quote(clip(m)) + " are new"
		}
	}
	for i := range r.Chains {
		c := &r.Chains[i]
		before := was.Chain(c.ChainID)
		if before == nil {
			return f.chainName(c.ChainID) + " is new"
		}
		if why := f.view(c).whyLooser(f.view(before)); why != "" {
			return why + " on " + f.chainName(c.ChainID)
		}
	}
	return ""
}

// isCountAtLeastAsStrict reports whether the limit n is at least as strict as the limit other. Zero means no limit.
// Decimal.atLeastAsStrictAs does the same for amounts.
func isCountAtLeastAsStrict(n, other uint32) bool { return other == 0 || n != 0 && n <= other }

func (r *WalletRules) allowsMessage(text string) bool {
	return slices.ContainsFunc(r.Messages, func(beginning string) bool { return strings.HasPrefix(text, beginning) })
}

func (c chainView) whyLooser(was chainView) string {
	decimals := c.coin().Decimals
	uncounted := func(safe string) bool {
		return slices.Contains(was.CountedSafes, safe) && !slices.Contains(c.CountedSafes, safe)
	}
	switch {
	// A changed symbol or number of decimals also counts as looser, because approvers would misread amounts.
	case !subset(c.assets(), was.assets()):
		return "an asset is new or changed"
	case !c.Fees.PerTransaction.atLeastAsStrictAs(was.Fees.PerTransaction, decimals),
		!c.Fees.PerPeriod.atLeastAsStrictAs(was.Fees.PerPeriod, decimals):
		return "a limit on fees is higher"
	case c.Fees.DataPerByte.units(decimals).Cmp(was.Fees.DataPerByte.units(decimals)) < 0:
		return "the estimate of data fees is lower"
	case c.calldataLimit() > was.calldataLimit():
		return "more calldata is allowed"
	case !subset(c.Safes, was.Safes):
		return "a Safe is new"
	case !subset(c.CountedSafes, was.CountedSafes):
		return "a Safe can pay without approvers"
	case slices.ContainsFunc(c.Safes, uncounted):
		return "a Safe's payments no longer count against the limits"
	case !subset(c.Batches, was.Batches):
		return "a batch contract is new"
	case !areCallsAtLeastAsStrict(c.Calls, was.Calls) || !areCallsAtLeastAsStrict(c.TypedData, was.TypedData):
		return "a call or a type of message is new, or needs no approval any more"
	}
	return c.whyLimitsLooser(was)
}

func subset[T comparable](some, all []T) bool {
	return !slices.ContainsFunc(some, func(one T) bool { return !slices.Contains(all, one) })
}

func areCallsAtLeastAsStrict(rules, was []CallRule) bool {
	return !slices.ContainsFunc(rules, func(r CallRule) bool {
		before, listed := findCall(was, r.Contract, r.Method)
		return !listed || before.Approval && !r.Approval
	})
}

// whyLimitsLooser returns the reason why the chain's new limits may be looser than its old limits, or "". It compares the limits for every
// destination that the old or the new rules name. The comparison for ToAny covers all addresses that are not named.
func (c chainView) whyLimitsLooser(was chainView) string {
	heirs := map[*Limit]*Limit{}
	for _, named := range slices.Concat(c.Limits, was.Limits) {
		a, _ := c.assetNamed(named.Asset)
		for _, to := range named.To {
			now, before := c.limit(named.Asset, to), was.limit(named.Asset, to)
			switch {
			case now == nil:
				continue
			case before == nil:
				return fmt.Sprintf("%s to %s is new", named.Asset, to)
			case !now.within(before, a.Decimals):
				return fmt.Sprintf("the limit for %s to %s allows more", named.Asset, to)
			case heirs[before] != nil && heirs[before] != now:
				return fmt.Sprintf("%s to %s is counted apart from destinations with which it shared a limit", named.Asset, to)
			}
			heirs[before] = now
		}
	}
	return ""
}

func (l *Limit) within(was *Limit, decimals uint32) bool {
	amounts := func(l *Limit) []Decimal {
		return []Decimal{l.PerTransaction, l.PerPeriod, l.ApprovalAfter, l.ApprovalAbove, l.WithoutApproval, l.PerClient, l.PerDestination}
	}
	return slices.EqualFunc(amounts(l), amounts(was), func(now, before Decimal) bool { return now.atLeastAsStrictAs(before, decimals) }) &&
		(len(was.ConfirmedBy) == 0 || bytes.Equal(l.ConfirmedBy, was.ConfirmedBy)) &&
		(len(was.AllowLists) == 0 || len(l.AllowLists) > 0 && subset(l.AllowLists, was.AllowLists))
}

// remainingDestination looks for a destination that an old limit covered and that the new rules c still allow. before is the old limit, and
// was holds the old rules that contain it. The result is "" if there is no such destination.
func (c *ChainRules) remainingDestination(before *Limit, was *ChainRules) string {
	for _, l := range slices.Concat(c.Limits, []Limit{*before}) {
		for _, to := range l.To {
			if was.limit(before.Asset, to) == before && c.limit(before.Asset, to) != nil {
				return to
			}
		}
	}
	return ""
}
