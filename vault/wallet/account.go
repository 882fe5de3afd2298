package wallet

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// account is a wallet's public side, as its chain has opened it.
type account struct {
	chain.Account
	family fsm.Family
	parse  func(address string) (string, error)
}

func newAccount(a fsm.Account, publicKey []byte, addresses uint32) (account, error) {
	c, err := ChainOf(a.Chain)
	if err != nil {
		return account{}, err
	}
	opened, err := c.Open(a, publicKey, addresses)
	parse := func(address string) (string, error) { return c.ParseAddress(a.Network, address) }
	return account{opened, a.Chain, parse}, explained(err)
}

// openAccount is newAccount with the descriptor that the rules may have.
func openAccount(stored fsm.Account, publicKey []byte, addresses uint32, descriptor string) (account, error) {
	a, err := newAccount(stored, publicKey, addresses)
	if err != nil {
		return a, err
	}
	a.Account, err = chain.Joined(a.Account, descriptor)
	return a, explained(err)
}

func (a account) address(path string) (Address, error) {
	found, err := a.Address(path)
	return found, explained(err)
}
