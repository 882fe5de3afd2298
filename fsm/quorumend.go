package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"
)

// QuorumEnd predicts when an approval rule will lose its quorum because its approvers' certificates expire. It assumes that no approver
// renews their certificate.
type QuorumEnd struct {
	// Rule describes the rule, for example "grant (2 of @officers)" or "use in class roots (2 of @officers)".
	Rule   string
	Quorum int
	// At is the time of the certificate expiry that leaves too few approvers. The rule may have too few already, because certificates were
	// revoked or are no longer recorded. At is then the time that was passed to QuorumEnds.
	At Time
	// Ending lists, in sorted order, the approvers whose certificates are invalid already or will be invalid after At.
	Ending []Who
}

// namedRule is an approval rule with the name under which it is shown to people.
type namedRule struct {
	Approval
	name string
}

// groupRules returns every approval rule that names a group, whether it belongs to the cluster, a class or a wallet. Wallets with the same
// approvers are returned as one rule.
func (as Approvals) groupRules() (all []namedRule) {
	add := func(a Approval, what string) {
		if len(a.Groups) > 0 {
			all = append(all, namedRule{a, what + " (" + a.Quota() + ")"})
		}
	}
	for _, a := range as.state.cluster.Approvals {
		add(a, a.Operation)
	}
	for _, c := range as.state.classes.Values() {
		for _, a := range c.Approvals {
			add(a, a.Operation+" in class "+c.Name)
		}
	}
	var firsts []*Wallet
	sharing := map[Approvers]int{}
	for w := range as.state.Wallets().All("") {
		sharing[w.Rules.Approvers]++
		if sharing[w.Rules.Approvers] == 1 {
			firsts = append(firsts, w)
		}
	}
	for _, w := range firsts {
		what := "wallet " + string(w.Key)
		if n := sharing[w.Rules.Approvers]; n > 1 {
			what += fmt.Sprintf(" and %d more", n-1)
		}
		add(as.state.Wallets().approvalRule(w.Rules.Approvers), what)
	}
	return all
}

// expiryByOrigin returns the last instant at which each approver's certificates can approve. That instant may be in the past. The map is
// keyed by origin, which is the serial number of the certificate from which an approver's renewals descend.
func (as Approvals) expiryByOrigin() map[string]Time {
	ends := map[string]Time{}
	for _, c := range as.state.certificates.Values() {
		if as.approves(c, c.NotAfter) {
			ends[c.origin()] = max(ends[c.origin()], c.NotAfter)
		}
	}
	return ends
}

// viewAt returns the approvals as they would be at time t: a member of the rule can approve only if their certificate is still valid at t.
// ends is the result of expiryByOrigin.
func (as Approvals) viewAt(t Time, rule Approval, ends map[string]Time) Approvals {
	as.assumed = map[string]bool{}
	for _, m := range as.members(rule, nil) {
		end, recorded := ends[m.Origin]
		as.assumed[m.Origin] = recorded && !t.After(end)
	}
	return as
}

// QuorumEnds lists the approval rules that will lose their quorum when certificates expire, and says when. Custodians never expire, and
// neither do the passkeys of an identity provider's users, so a rule that these approvers can meet alone is left out. QuorumEnds reads
// every certificate and every wallet once, and reads no keys.
func (as Approvals) QuorumEnds(now Time) (all []QuorumEnd) {
	rules := as.groupRules()
	if len(rules) == 0 {
		return nil
	}
	ends := as.expiryByOrigin()
	for _, rule := range rules {
		if end := as.quorumEnd(rule, ends, now); len(end.Ending) > 0 {
			all = append(all, end)
		}
	}
	return all
}

// quorumEnd returns when a rule loses its quorum, or the zero value if it never does.
func (as Approvals) quorumEnd(rule namedRule, ends map[string]Time, now Time) QuorumEnd {
	members := as.members(rule.Approval, nil)
	// The first date is before every expiry, so that the search also finds a rule that has too few approvers already.
	dates := []Time{0}
	for _, m := range members {
		dates = append(dates, ends[m.Origin])
	}
	slices.Sort(dates)
	// A binary search works, because the number of approvals that the rule can get never rises with time.
	i := sort.Search(len(dates), func(i int) bool {
		return as.viewAt(dates[i].Add(time.Millisecond), rule.Approval, ends).Capacity(rule.Approval) < int(rule.Quorum)
	})
	if i == len(dates) {
		return QuorumEnd{}
	}
	end := QuorumEnd{Rule: rule.name, Quorum: int(rule.Quorum), At: cmp.Or(dates[i], now)}
	for _, m := range members {
		if m.Origin != "" && !ends[m.Origin].After(max(end.At, now)) {
			end.Ending = append(end.Ending, m.Who)
		}
	}
	slices.Sort(end.Ending)
	end.Ending = slices.Compact(end.Ending)
	return end
}
