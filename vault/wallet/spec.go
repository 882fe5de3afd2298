package wallet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/bitcoin"
	"github.com/conclave-vault/conclave/vault/wallet/ethereum"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// DefaultAddresses is the range of an HD wallet whose rules declare none.
const DefaultAddresses = 1_000_000

// Spec is what a caller asks for in a new wallet.
type Spec struct {
	Chain           fsm.Family
	Network, Script string // of Bitcoin; empty: mainnet and P2WPKH
	HD              bool
	XPub            string // of an imported HD wallet, with its origin
	Rules           fsm.WalletRules
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", control.ErrInvalid, fmt.Errorf(format, args...))
}

// WithDefaults checks the chain, the network and the script, and fills in those that are not given.
func (s Spec) WithDefaults() (Spec, error) {
	switch {
	case s.Chain != fsm.Ethereum && s.Chain != fsm.Bitcoin:
		return s, invalid("chain must be ethereum or bitcoin, not %.40q", s.Chain)
	case s.Chain == fsm.Ethereum && s.Network+s.Script != "":
		return s, invalid("network and script are for Bitcoin; the rules of an Ethereum wallet name its chains by chain_id")
	case s.Chain == fsm.Bitcoin:
		network, err := bitcoin.ParseNetwork(cmp.Or(s.Network, string(bitcoin.Mainnet)))
		script, scriptErr := bitcoin.ParseScript(cmp.Or(s.Script, string(bitcoin.P2WPKH)))
		if err := cmp.Or(err, scriptErr); err != nil {
			return s, invalid("%w", err)
		}
		s.Network, s.Script = string(network), string(script)
	}
	return s, nil
}

// Normal checks a spec, and returns it with its defaults and with its rules in their canonical spelling.
func (s Spec) Normal(imported bool) (_ Spec, err error) {
	if s, err = s.WithDefaults(); err != nil {
		return s, err
	}
	if s.HD = s.HD || s.XPub != ""; (s.XPub != "") != (imported && s.HD) {
		return s, invalid("an xpub is given with the private key of an imported HD wallet, and only then")
	}
	account := fsm.Account{Chain: s.Chain, Network: s.Network}
	if s.HD {
		account.Extended = "not known yet" // it follows from the key, and the rules need only know that there is one
	}
	s.Rules, err = NormalRules(account, s.Rules)
	return s, err
}

// Algorithm is that of the wallet's key. Only soft tokens derive children and sign for Taproot.
func (s Spec) Algorithm() hsm.Algorithm {
	if s.HD || s.Script == string(bitcoin.Taproot) {
		return hsm.BIP32Secp256k1
	}
	return hsm.ECDSASecp256k1
}

// AccountPath is the path of an HD wallet's key below its master key: BIP-44, BIP-84 or BIP-86.
func (s Spec) AccountPath() hd.Path {
	if s.Chain == fsm.Bitcoin {
		return bitcoin.AccountPath(bitcoin.Network(s.Network), bitcoin.Script(s.Script))
	}
	return ethereum.AccountPath
}

// For completes a normal spec with the public key that a token has generated or imported.
func (s Spec) For(publicKey []byte) (_ *fsm.NewWallet, err error) {
	n := &fsm.NewWallet{Account: fsm.Account{Chain: s.Chain, Network: s.Network, Script: s.Script, Extended: s.XPub}, Rules: s.Rules}
	if s.HD && s.XPub == "" {
		if n.Account.Extended, err = hd.Extend(publicKey, s.AccountPath()); err != nil {
			return nil, err
		}
	}
	a, err := newAccount(n.Account, publicKey, s.Rules.Addresses)
	if err != nil {
		return nil, err
	}
	first, err := a.address("")
	n.Account.Address = first.Address
	return n, err
}

// NormalRules checks rules, and returns them as replicas compare them: each address, and each method, in one spelling.
func NormalRules(a fsm.Account, r fsm.WalletRules) (fsm.WalletRules, error) {
	n := speller{account: a}
	if a.HD() {
		r.Addresses = cmp.Or(r.Addresses, DefaultAddresses)
	}
	if r.Approvers.Group = strings.TrimPrefix(r.Approvers.Group, "@"); r.Rescue != "" {
		r.Rescue = n.address("rescue", r.Rescue)
	}
	r.Chains = slices.Clone(r.Chains)
	for i := range r.Chains {
		n.chain(fmt.Sprintf("chains[%d]", i), &r.Chains[i])
	}
	if err := cmp.Or(n.err, r.Check(a)); err != nil {
		return r, invalid("the rules: %w", err)
	}
	return r, nil
}

// speller keeps the first error that it meets.
type speller struct {
	account fsm.Account
	err     error
}

func (n *speller) fail(field string, err error) {
	if err != nil && n.err == nil {
		n.err = fmt.Errorf("%s: %w", field, err)
	}
}

func (n *speller) address(field, text string) string {
	if n.account.Chain == fsm.Bitcoin {
		address, err := bitcoin.ParseAddress(bitcoin.Network(n.account.Network), text)
		n.fail(field, err)
		return address
	}
	address, err := ethereum.ParseAddress(text)
	n.fail(field, err)
	return spelled(address)
}

// spelled is an Ethereum address in the state and in a confirmation: in lower case, which takes no Keccak to write.
func spelled(a ethereum.Address) string { return fmt.Sprintf("0x%x", a[:]) }

func (n *speller) chain(field string, c *fsm.ChainRules) {
	c.Tokens, c.Limits, c.Safes = slices.Clone(c.Tokens), slices.Clone(c.Limits), slices.Clone(c.Safes)
	c.Calls, c.TypedData = slices.Clone(c.Calls), slices.Clone(c.TypedData)
	for i, t := range c.Tokens {
		c.Tokens[i].Contract = n.address(fmt.Sprintf("%s.tokens.%.20s.contract", field, t.Symbol), t.Contract)
	}
	for i, l := range c.Limits {
		c.Limits[i].To = slices.Clone(l.To)
		for j, to := range l.To {
			if to != fsm.ToAny && to != fsm.ToOwn {
				c.Limits[i].To[j] = n.address(fmt.Sprintf("%s.limits[%d].to", field, i), to)
			}
		}
	}
	for i, safe := range c.Safes {
		c.Safes[i] = n.address(field+".safes", safe)
	}
	for i, r := range c.TypedData {
		c.TypedData[i].Contract = n.address(fmt.Sprintf("%s.typed_data[%d].contract", field, i), r.Contract)
	}
	for i, r := range c.Calls {
		method, err := ethereum.ParseMethod(r.Method)
		n.fail(fmt.Sprintf("%s.calls[%d]", field, i), err)
		c.Calls[i].Contract, c.Calls[i].Method = n.address(fmt.Sprintf("%s.calls[%d].contract", field, i), r.Contract), method
	}
}
