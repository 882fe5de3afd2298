package ethereum

import (
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Chain implements chain.Chain for Ethereum, and for every chain with its transactions.
type Chain struct{ hd.BIP32 }

var (
	_ chain.SenderFinder     = Chain{}
	_ chain.MethodParser     = Chain{}
	_ chain.ExtendedImporter = Chain{}
)

// Family implements chain.Chain.
func (Chain) Family() fsm.Family { return fsm.Ethereum }

// Plan implements chain.Chain.
func (Chain) Plan(o chain.Options) (chain.Plan, error) {
	if o.Network+o.Script != "" {
		return chain.Plan{}, errors.New("network and script are for Bitcoin; the rules of an Ethereum wallet name its chains by chain_id")
	}
	return chain.Plan{Algorithm: hd.Algorithm(o.HD), AccountPath: AccountPath}, nil
}

// FromExtended implements chain.ExtendedImporter.
func (Chain) FromExtended(text []byte, p chain.Plan, accountPath string) (pkcs8 []byte, extended string, err error) {
	return hd.Import{Versions: []hd.Version{hd.XPrv}, Usual: p.AccountPath, Chosen: accountPath}.FromExtended(text)
}

// Open implements chain.Chain.
func (Chain) Open(a fsm.Account, publicKey []byte, addresses uint32) (chain.Account, error) {
	keys, err := hd.NewAccount(publicKey, a.Extended, addresses)
	return account{keys}, err
}

// ParseAddress implements chain.Chain.
func (Chain) ParseAddress(_, text string) (string, error) {
	address, err := ParseAddress(text)
	return spelled(address), err
}

// IsZeroAddress implements chain.Chain.
func (Chain) IsZeroAddress(_, text string) bool { return text == spelled(Address{}) }

// SampleAddress implements chain.Chain.
func (Chain) SampleAddress() string { return "0x9999999999999999999999999999999999999999" }

// spelled is an address in the state and in a confirmation: in lower case, which takes no Keccak to write.
func spelled(a Address) string { return fmt.Sprintf("0x%x", a[:]) }

// ParseMethod implements chain.MethodParser.
func (Chain) ParseMethod(text string) (string, error) { return ParseMethod(text) }

// Sender implements chain.SenderFinder.
func (Chain) Sender(r chain.Request) (string, error) {
	if r.From != "" {
		from, err := ParseAddress(r.From)
		return from.String(), err
	}
	if len(r.Transaction) == 0 {
		return "", nil
	}
	t, err := ParseTransaction(r.Transaction)
	if err != nil || t.From == nil {
		return "", err
	}
	return t.From.String(), nil
}

type account struct{ keys *hd.Account }

// Address implements chain.Account.
func (a account) Address(path string) (chain.Address, error) {
	child, err := a.keys.Child(path)
	if err != nil {
		return chain.Address{}, err
	}
	return chain.Address{Address: AddressOf(child).String(), Path: child.Path.String(), XPub: a.keys.XPub()}, nil
}

// Recover implements chain.Account. Without paths, it writes the key of the first address.
func (a account) Recover(private []byte, paths []hd.Path) (chain.Secrets, error) {
	var keys []chain.AddressKey
	xprv, err := a.keys.Recover(private, paths, func(c hd.Child, scalar []byte) {
		keys = append(keys, chain.AddressKey{Path: c.Path.String(), Address: AddressOf(c).String(), PrivateKey: hex.EncodeToString(scalar)})
	})
	if err != nil {
		return chain.Secrets{}, err
	}
	return chain.Secrets{Keys: keys, XPrv: xprv}, nil
}
