package bitcoin

import (
	"bytes"
	"cmp"

	"github.com/btcsuite/btcd/txscript/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// Chain implements chain.Chain.
type Chain struct{ hd.BIP32 }

// Family implements chain.Chain.
func (Chain) Family() fsm.Family { return fsm.Bitcoin }

// Plan implements chain.Chain. The defaults are mainnet and P2WPKH. Taproot signs with a tweaked key, so it derives like an HD wallet.
func (Chain) Plan(o chain.Options) (chain.Plan, error) {
	network, err := ParseNetwork(cmp.Or(o.Network, string(Mainnet)))
	script, scriptErr := ParseScript(cmp.Or(o.Script, string(P2WPKH)))
	return chain.Plan{
		Network: string(network), Script: string(script), AccountPath: AccountPath(network, script),
		Algorithm: hd.Algorithm(o.HD || script != P2WPKH), Multisig: script == Multisig,
	}, cmp.Or(err, scriptErr)
}

// Open implements chain.Chain.
func (Chain) Open(a fsm.Account, publicKey []byte, addresses uint32) (chain.Account, error) {
	keys, err := hd.NewAccount(publicKey, a.Extended, addresses)
	return account{Wallet{Account: keys, Network: Network(a.Network), Script: Script(a.Script)}}, err
}

// ParseAddress implements chain.Chain.
func (Chain) ParseAddress(network, text string) (string, error) {
	return ParseAddress(Network(network), text)
}

// IsZeroAddress implements chain.Chain.
func (Chain) IsZeroAddress(network, text string) bool {
	if _, err := ParseNetwork(network); err != nil {
		return false
	}
	pushed, err := txscript.PushedData(Network(network).scriptOf(text)) // the last item is the hash or the witness program
	return err == nil && len(pushed) > 0 && len(bytes.Trim(pushed[len(pushed)-1], "\x00")) == 0
}

// SampleAddress implements chain.Chain. Its private key is the number 1.
func (Chain) SampleAddress() string { return "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4" }

type account struct{ wallet Wallet }

// Address implements chain.Account.
func (a account) Address(path string) (chain.Address, error) {
	w := a.wallet
	if w.incomplete() && path != "" {
		return chain.Address{}, errIncomplete
	}
	child, err := w.Account.Child(path)
	if err != nil {
		return chain.Address{}, err
	}
	return chain.Address{
		Address: w.Address(child), Path: child.Path.String(), XPub: w.XPub(), Descriptors: w.Descriptors(), ElectrumKey: w.ElectrumKey(),
	}, nil
}

// Recover implements chain.Account. The descriptors cover every path.
func (a account) Recover(private []byte, _ []hd.Path) (chain.Secrets, error) {
	secret, err := a.wallet.Account.WithSecret(private)
	if err != nil {
		return chain.Secrets{}, err
	}
	defer secret.Wipe()
	recovered, err := a.wallet.Recover(secret)
	return chain.Secrets{
		XPrv: recovered.XPrv, Descriptors: recovered.Descriptors, Electrum: recovered.Electrum, Cosigners: recovered.Cosigners,
	}, err
}
