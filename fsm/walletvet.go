package fsm

import (
	"crypto/sha256"
	"fmt"
)

// AssessBeforeProposal evaluates a transaction, as Assess does, on a node that is about to propose it for the identity by. Vet allows the
// same transactions as Apply, but if several refusals apply, it prefers a permanent refusal. It may change c to fit the cluster's feature
// level. Apply can still decide differently, because other entries may be committed before the command.
func (ws Wallets) AssessBeforeProposal(c *SignTransfer, op Action, by Actor) Assessment {
	c.Validity = c.Validity.reducedToLevel(ws.state.FeatureLevel())
	a := ws.assessForLevel(c, op, by)
	if a.Result.Code != CodeOK {
		a.classify()
	}
	return a
}

// assessForLevel calls Assess, and makes up for checks that Apply lacks below the feature level WayOutLevel, as far as a proposing node
// can. Below that level it may change c, and it lists the open requests for approval that the node must withdraw before it proposes c.
func (ws Wallets) assessForLevel(c *SignTransfer, op Action, by Actor) Assessment {
	if ws.state.FeatureLevel() >= WayOutLevel {
		return ws.Assess(c, op, by)
	}
	c.Coins, c.Expires = Coins{}, 0
	a := ws.Assess(c, op, by)
	if d := &a.decision; d.spendFull && (op == OpSignRescue || c.Transfer.isPlainCancellation()) || d.undercountsPayments() {
		c.Consumes = standaloneInputIDs(c)
		a = ws.Assess(c, op, by)
	}
	if a.Result.Code == CodeOK && a.Approval == "" {
		for _, r := range a.decision.supersededRequests(by) {
			a.Supersedes = append(a.Supersedes, r.ID())
		}
	}
	return a
}

// undercountsPayments reports whether the transaction's payments would wrongly escape the limits. Below WayOutLevel, Apply treats some
// transactions as cancellations and does not count their payments. That is wrong if the payments need approvers, are not allowed, or exceed
// what is already counted for the transactions that they replace.
func (d *decision) undercountsPayments() bool {
	if !d.waived || d.op != OpSignTransfer {
		return false
	}
	full, err := d.state.Wallets().decideAt(WayOutLevel, d.SignTransfer, d.op, d.by)
	if err != nil || full.approval != "" {
		return true
	}
	counted, fees := d.before.charges(d.wallet), d.wallet.totalID(d.chain.ChainID, nil)
	for id, n := range full.signing.charges(d.wallet, d.chain) {
		if id != fees && (counted[id] == nil || n.Cmp(counted[id]) > 0) {
			return true
		}
	}
	return false
}

// standaloneInputIDs returns a substitute for c.Consumes that makes the transaction count separately from the transactions that it
// replaces. The substitute includes the transfer's hash, so only fee bumps of the same transfer are grouped with the transaction. Its
// payments then count in full, which never counts too little. It also cannot be refused because too many transactions compete with it.
func standaloneInputIDs(c *SignTransfer) []string {
	transfer, all := c.Transfer.Hash(), make([]string, len(c.Consumes))
	for i, consumed := range c.Consumes {
		all[i] = fmt.Sprintf("apart/%x", sha256.Sum256(append(transfer[:], consumed...)))
	}
	return all
}
