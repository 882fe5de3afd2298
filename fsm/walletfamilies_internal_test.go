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

// Shape is what a test needs of a family's row to write its rules and transactions.
type Shape struct {
	Coin           Asset
	ChainID        uint64
	Inputs, Tokens bool
}

// Shape describes the family.
func (f Family) Shape() Shape {
	row := f.row()
	s := Shape{Coin: row.coin, Inputs: row.exclusion == byInputs, Tokens: row.has(fieldTokens)}
	if row.has(fieldChainID) {
		s.ChainID = 1
	}
	return s
}

// Algorithm is one that the family's keys can have.
func (f Family) Algorithm() string { return f.row().algorithms[0] }
