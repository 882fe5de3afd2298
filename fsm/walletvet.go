package fsm

import (
	"crypto/sha256"
	"fmt"
)

// Vet is Assess for a node that is about to propose the command for an identity. It allows what Apply allows, but
// if several refusals apply, it prefers a permanent refusal. It may change c to fit the cluster's feature level.
// It cannot see the entries that are committed between this state and the command.
func (ws Wallets) Vet(c *SignTransfer, op Action, by Actor) Assessment {
	c.Validity = c.Validity.recordedAt(ws.state.FeatureLevel())
	a := ws.assessForLevel(c, op, by)
	if a.Result.Code != CodeOK {
		a.classify()
	}
	return a
}

// assessForLevel is Assess, but below WayOutLevel it compensates for the rules that Apply lacks, as far as a
// proposer can. It then also lists the requests that must be withdrawn first.
func (ws Wallets) assessForLevel(c *SignTransfer, op Action, by Actor) Assessment {
	if ws.state.FeatureLevel() >= WayOutLevel {
		return ws.Assess(c, op, by)
	}
	c.Coins, c.Expires = Coins{}, 0
	a := ws.Assess(c, op, by)
	if d := &a.decision; d.spendFull && (op == OpSignRescue || c.Transfer.isPlainCancellation()) || d.undercounts() {
		c.Consumes = separateConsumes(c)
		a = ws.Assess(c, op, by)
	}
	if a.Result.Code == CodeOK && a.Approval == "" {
		for _, r := range a.decision.supersededRequests(by) {
			a.Supersedes = append(a.Supersedes, r.ID())
		}
	}
	return a
}

// undercounts reports whether the decision has treated payments as a cancellation, although they need approvers, are
// not allowed, or exceed what their spend counts already.
func (d *decision) undercounts() bool {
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

// separateConsumes returns a replacement for c.Consumes with which only fee bumps of the same transfer join the transaction's spend. The
// transaction then counts in full beside the transactions that it replaces, which never undercounts, and their number cannot get it
// refused.
func separateConsumes(c *SignTransfer) []string {
	transfer, all := c.Transfer.Hash(), make([]string, len(c.Consumes))
	for i, consumed := range c.Consumes {
		all[i] = fmt.Sprintf("apart/%x", sha256.Sum256(append(transfer[:], consumed...)))
	}
	return all
}
