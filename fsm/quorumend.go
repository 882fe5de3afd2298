package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"
)

// QuorumEnd says when an approval rule has too few approvers left, if none of them renews their certificate.
type QuorumEnd struct {
	Rule   string // such as "grant (2 of @officers)" or "use in class roots (2 of @officers)"
	Quorum int
	// At is the expiry that leaves too few approvers. If revoked or forgotten certificates leave too few already, it is the time that
	// was passed to QuorumEnds.
	At     Time
	Ending []Who // the approvers whose certificates are no longer valid now, or after At; sorted
}

// namedRule is an approval rule with the name under which it is shown to people.
type namedRule struct {
	Approval
	name string
}

// groupRules returns the rules of the cluster, its classes and its wallets that name a group. Wallets with the same approvers share
// one rule.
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

// expiryByOrigin returns, for each origin, the last instant at which one of its certificates can approve. It may be in the past.
func (as Approvals) expiryByOrigin() map[string]Time {
	ends := map[string]Time{}
	for _, c := range as.state.certificates.Values() {
		if as.approves(c, c.NotAfter) {
			ends[c.origin()] = max(ends[c.origin()], c.NotAfter)
		}
	}
	return ends
}

// viewAt returns a view of the approvals at time t. In it, a member of the rule can approve only if their certificate is still valid at
// t.
func (as Approvals) viewAt(t Time, rule Approval, ends map[string]Time) Approvals {
	as.assumed = map[string]bool{}
	for _, m := range as.members(rule, nil) {
		end, recorded := ends[m.Origin]
		as.assumed[m.Origin] = recorded && !t.After(end)
	}
	return as
}

// QuorumEnds lists the rules that depend on certificates for their quorum. Custodians do not expire, nor do the passkeys of a
// provider's users, so a rule that they alone can meet is left out. It reads every certificate and wallet once, and no key.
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
	dates := []Time{0} // before any expiry
	for _, m := range members {
		dates = append(dates, ends[m.Origin])
	}
	slices.Sort(dates)
	i := sort.Search(len(dates), func(i int) bool { // the capacity only falls with time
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
