package wallet

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// account derives a wallet's addresses from its public key.
type account struct {
	fsm.Account
	keys *hd.Account
}

func newAccount(a fsm.Account, publicKey []byte, addresses uint32) (account, error) {
	keys, err := hd.NewAccount(publicKey, a.Extended, addresses)
	if err != nil {
		return account{}, invalid("%w", err)
	}
	return account{a, keys}, nil
}

func (a account) bitcoin() bitcoin.Wallet {
	return bitcoin.Wallet{Account: a.keys, Network: bitcoin.Network(a.Network), Script: bitcoin.Script(a.Script)}
}

// Address is one of a wallet's addresses, with what watch-only software needs to derive the others.
type Address struct {
	Address     string
	Path        string   // below the account; empty for a single key
	XPub        string   // of an HD wallet
	Descriptors []string // of a Bitcoin wallet
	ElectrumKey string
}

func (a account) address(path string) (Address, error) {
	child, err := a.keys.Child(path)
	if err != nil {
		return Address{}, invalid("%w", err)
	}
	found := Address{Path: child.Path.String()}
	if a.Chain == fsm.Ethereum {
		found.Address, found.XPub = ethereum.AddressOf(child).String(), a.keys.XPub()
		return found, nil
	}
	w := a.bitcoin()
	found.Address, found.XPub, found.Descriptors, found.ElectrumKey = w.Address(child), w.XPub(), w.Descriptors(), w.ElectrumKey()
	return found, nil
}
