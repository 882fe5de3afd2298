package tron

import (
	"encoding/hex"
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Chain implements chain.Chain for Tron.
type Chain struct{ hd.BIP32 }

var _ chain.ExtendedImporter = Chain{}

// accountPath is the first account of BIP-44 for Tron.
var accountPath = hd.Path{hd.Hardened + 44, hd.Hardened + 195, hd.Hardened}

// Family implements chain.Chain.
func (Chain) Family() fsm.Family { return fsm.Tron }

// Plan implements chain.Chain.
func (Chain) Plan(o chain.Options) (chain.Plan, error) {
	if o.Network+o.Script != "" {
		return chain.Plan{}, errors.New("network and script are for Bitcoin; a Tron transaction names no network, so create a wallet for each")
	}
	return chain.Plan{Algorithm: hd.Algorithm(o.HD), AccountPath: accountPath}, nil
}

// FromExtended implements chain.ExtendedImporter.
func (Chain) FromExtended(text []byte, p chain.Plan, chosenPath string) (pkcs8 []byte, extended string, err error) {
	return hd.Import{Versions: []hd.Version{hd.XPrv}, Usual: p.AccountPath, Chosen: chosenPath}.FromExtended(text)
}

// Open implements chain.Chain.
func (Chain) Open(a fsm.Account, publicKey []byte, addresses uint32) (chain.Account, error) {
	keys, err := hd.NewAccount(publicKey, a.Extended, addresses)
	return account{keys}, err
}

// ParseAddress implements chain.Chain.
func (Chain) ParseAddress(_, text string) (string, error) {
	a, err := parseAddress(text)
	return a.String(), err
}

// IsZeroAddress implements chain.Chain.
func (Chain) IsZeroAddress(_, text string) bool {
	a, err := parseAddress(text)
	return err == nil && a == address{}
}

// SampleAddress implements chain.Chain.
func (Chain) SampleAddress() string { return "TPyNPixJNqQ5T2wtCvT7DE4D66JUrBn2Ew" }

type account struct{ keys *hd.Account }

// Address implements chain.Account.
func (a account) Address(path string) (chain.Address, error) {
	child, err := a.keys.Child(path)
	if err != nil {
		return chain.Address{}, err
	}
	return chain.Address{Address: addressOf(child).String(), Path: child.Path.String(), XPub: a.keys.XPub()}, nil
}

// Recover implements chain.Account. Without paths, it writes the key of the first address.
func (a account) Recover(private []byte, paths []hd.Path) (chain.Secrets, error) {
	var keys []chain.AddressKey
	xprv, err := a.keys.Recover(private, paths, func(c hd.Child, scalar []byte) {
		keys = append(keys, chain.AddressKey{Path: c.Path.String(), Address: addressOf(c).String(), PrivateKey: hex.EncodeToString(scalar)})
	})
	if err != nil {
		return chain.Secrets{}, err
	}
	return chain.Secrets{Keys: keys, XPrv: xprv}, nil
}
