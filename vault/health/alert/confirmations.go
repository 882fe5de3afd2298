package alert

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// ambiguousConfirmations counts the wallets in which the confirmation of a token's transfer also allows a transferFrom,
// because the text of the cluster's feature level does not name the tokens' owner.
func ambiguousConfirmations(f Facts) string {
	if f.State.FeatureLevel() >= fsm.WayOutLevel {
		return ""
	}
	n := 0
	for w := range f.State.Wallets().All("") {
		if slices.ContainsFunc(w.Rules.Chains, confirmsTokens) {
			n++
		}
	}
	return count(n, "wallet accepts", "wallets accept", "confirmations that do not say whose tokens are paid")
}

func confirmsTokens(c fsm.ChainRules) bool {
	return slices.ContainsFunc(c.Limits, func(l fsm.Limit) bool {
		return len(l.ConfirmedBy) > 0 && slices.ContainsFunc(c.Tokens, func(t fsm.Asset) bool { return t.Symbol == l.Asset })
	})
}
