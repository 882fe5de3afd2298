package calendar

import "github.com/conclave-vault/conclave/fsm"

// approvers has the members of the groups that approve for the cluster, a class or a wallet.
func (c Calendar) approvers() map[fsm.Who]bool {
	rules := c.State.Approvals().Rules()
	for _, class := range c.State.Classes().All() {
		rules = append(rules, class.Approvals...)
	}
	approves := map[string]bool{}
	for _, rule := range rules {
		for _, group := range rule.Groups {
			approves[group] = true
		}
	}
	for w := range c.State.Wallets().All("") {
		approves[w.Rules.Approvers.Group] = true
	}
	members := map[fsm.Who]bool{}
	for _, g := range c.State.Access().Groups() {
		if approves[g.Name] {
			for _, m := range g.Members {
				members[m.Who] = true
			}
		}
	}
	return members
}
