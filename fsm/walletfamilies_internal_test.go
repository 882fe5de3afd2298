package fsm

import (
	"slices"
	"testing"
)

// AddPlainFamily adds a family of the open feature level, on Ed25519 and without a nonce, until a test ends. The test must not be parallel.
func AddPlainFamily(t *testing.T) Family {
	t.Helper()
	was := families
	t.Cleanup(func() { families = was })
	families = append(slices.Clip(was), family{
		name: "plain", title: "Plain", level: 3, curve: "Ed25519", algorithms: []string{"ed25519"}, coin: Asset{Symbol: "PLN", Decimals: 2},
		exclusion: byBytes, fields: []ruleField{fieldTokens},
	})
	return "plain"
}
