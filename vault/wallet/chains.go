package wallet

import (
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/solana"
	"github.com/conclave-vault/conclave/vault/wallet/tron"
)

// chains has one entry for each row of fsm's table of families. No other file of this package imports a chain's package.
var chains = []chain.Chain{
	ethereum.Chain{},
	bitcoin.Chain{},
	tron.Chain{},
	solana.Chain{},
}

// Families lists the names of the chains.
func Families() (names []string) {
	for _, c := range chains {
		names = append(names, string(c.Family()))
	}
	return names
}

// ChainOf returns the chain of a family, or control.ErrInvalid.
func ChainOf(f fsm.Family) (chain.Chain, error) {
	for _, c := range chains {
		if c.Family() == f {
			return c, nil
		}
	}
	return nil, invalid("chain must be %s, not %.40q", strings.Join(Families(), " or "), f)
}
