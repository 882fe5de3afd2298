package ethereum

import (
	"slices"

	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

var _ chain.PartialRescuer = Chain{}

// LeftBehind implements chain.PartialRescuer.
func (Chain) LeftBehind() string {
	return "the funds of a Safe that the rules do not list, or ERC-1155 tokens, stakes and deposits in contracts unless it names their calls"
}

// rescuesSafe reports whether a request in a rescue has a Safe of the rules pay the rescue address, and do nothing else. The decoder
// then lists that among the transfer's own payments, so that replicas check its destination too.
func rescuesSafe(r chain.Request, chainID uint64, s *SafeTransaction) bool {
	if !r.Rescue || r.Rules == nil || s.Inner.Kind != Transfer && s.Inner.Kind != TokenTransfer {
		return false
	}
	listed, paid := r.Rules.Chain(chainID), payments(s.Inner)
	return listed != nil && slices.Contains(slices.Concat(listed.Safes, listed.CountedSafes), spelled(s.Safe)) &&
		len(paid) == 1 && paid[0].To == r.Rules.Rescue
}
