package fsm

// Shape is what a test needs of a family's row to write its rules and transactions.
type Shape struct {
	Coin           Asset
	ChainID        uint64
	Inputs, Tokens bool
	Bytes          bool // no transaction excludes another
}

// Shape describes the family.
func (f Family) Shape() Shape {
	row := f.row()
	s := Shape{Coin: row.coin, Inputs: row.exclusion == byInputs, Tokens: row.has(fieldTokens), Bytes: row.exclusion == byBytes}
	if row.has(fieldChainID) {
		s.ChainID = 1
	}
	return s
}

// Algorithm is one that the family's keys can have.
func (f Family) Algorithm() string { return f.row().algorithms[0] }
