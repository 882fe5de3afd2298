package wallet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// DefaultAddresses is the range of an HD wallet whose rules declare none.
const DefaultAddresses = 1_000_000

// Spec is what a caller asks for in a new wallet.
type Spec struct {
	Chain           fsm.Family
	Network, Script string // see chain.Options
	HD              bool
	XPub            string // of an imported HD wallet, with its origin
	Rules           fsm.WalletRules
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", control.ErrInvalid, fmt.Errorf(format, args...))
}

// Plan checks the chain, the network and the script, and says which key such a wallet has.
func (s Spec) Plan() (chain.Chain, chain.Plan, error) {
	c, err := ChainOf(s.Chain)
	if err != nil {
		return nil, chain.Plan{}, err
	}
	plan, err := c.Plan(chain.Options{Network: s.Network, Script: s.Script, HD: s.HD || s.XPub != ""})
	return c, plan, explained(err)
}

// Normal checks a spec, and returns it with its defaults and with its rules in their canonical spelling, and the algorithm of its key.
func (s Spec) Normal(imported bool) (Spec, hsm.Algorithm, error) {
	_, plan, err := s.Plan()
	if err != nil {
		return s, "", err
	}
	s.Network, s.Script = plan.Network, plan.Script
	if s.HD = s.HD || s.XPub != "" || plan.Multisig; (s.XPub != "") != (imported && s.HD) {
		return s, "", invalid("an xpub is given with the private key of an imported HD wallet, and only then")
	}
	account := fsm.Account{Chain: s.Chain, Network: s.Network, Script: s.Script}
	if s.HD {
		account.Extended = "not known yet" // it follows from the key, and the rules need only know that there is one
	}
	s.Rules, err = NormalRules(account, s.Rules)
	return s, plan.Algorithm, err
}

// For completes a normal spec with the public key that a token has generated or imported.
func (s Spec) For(publicKey []byte) (*fsm.NewWallet, error) {
	c, plan, err := s.Plan()
	if err != nil {
		return nil, err
	}
	n := &fsm.NewWallet{Account: fsm.Account{Chain: s.Chain, Network: s.Network, Script: s.Script, Extended: s.XPub}, Rules: s.Rules}
	if n.Account.Multisig = plan.Multisig; s.HD && s.XPub == "" {
		if n.Account.Extended, err = c.Extend(publicKey, plan.AccountPath); err != nil {
			return nil, explained(err)
		}
	}
	a, err := openAccount(n.Account, publicKey, s.Rules.Addresses, s.Rules.Descriptor)
	if err != nil {
		return nil, err
	}
	first, err := a.address("")
	n.Account.Address = first.Address
	return n, err
}

// NormalRules checks rules, and returns them as replicas compare them: each address, and each method, in one spelling.
func NormalRules(a fsm.Account, r fsm.WalletRules) (fsm.WalletRules, error) {
	c, err := ChainOf(a.Chain)
	if err != nil {
		return r, err
	}
	n := speller{chain: c, network: a.Network}
	if a.HD() {
		r.Addresses = cmp.Or(r.Addresses, DefaultAddresses)
	}
	if r.Approvers.Group = strings.TrimPrefix(r.Approvers.Group, "@"); r.Rescue != "" {
		r.Rescue = n.address("rescue", r.Rescue)
	}
	if parser, parses := c.(chain.DescriptorParser); parses && r.Descriptor != "" {
		plan, _ := c.Plan(chain.Options{Network: a.Network, Script: a.Script}) // a client knows only the script; Check refuses any other
		if a.Multisig = plan.Multisig; a.Multisig {
			r.Descriptor, err = parser.ParseDescriptor(a.Network, r.Descriptor)
			n.fail("descriptor", err)
		}
	}
	r.Chains = slices.Clone(r.Chains)
	for i := range r.Chains {
		n.rules(fmt.Sprintf("chains[%d]", i), &r.Chains[i])
	}
	if err := cmp.Or(n.err, r.Check(a)); err != nil {
		return r, invalid("the rules: %w", err)
	}
	return r, nil
}

// speller keeps the first error that it meets.
type speller struct {
	chain   chain.Chain
	network string
	err     error
}

func (n *speller) fail(field string, err error) {
	if err != nil && n.err == nil {
		n.err = fmt.Errorf("%s: %w", field, err)
	}
}

func (n *speller) address(field, text string) string {
	address, err := n.chain.ParseAddress(n.network, text)
	n.fail(field, err)
	return address
}

// method leaves the method as it is for a chain without calls, whose rules fsm refuses.
func (n *speller) method(field, text string) string {
	parser, parses := n.chain.(chain.MethodParser)
	if !parses {
		return text
	}
	method, err := parser.ParseMethod(text)
	n.fail(field, err)
	return method
}

func (n *speller) rules(field string, c *fsm.ChainRules) {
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
	c.CountedSafes = slices.Clone(c.CountedSafes)
	for i, safe := range c.CountedSafes {
		c.CountedSafes[i] = n.address(field+".counted_safes", safe)
	}
	c.Batches = slices.Clone(c.Batches)
	for i, contract := range c.Batches {
		c.Batches[i] = n.address(field+".batches", contract)
	}
	for i, r := range c.TypedData {
		c.TypedData[i].Contract = n.address(fmt.Sprintf("%s.typed_data[%d].contract", field, i), r.Contract)
	}
	for i, r := range c.Calls {
		method := n.method(fmt.Sprintf("%s.calls[%d]", field, i), r.Method)
		c.Calls[i].Contract, c.Calls[i].Method = n.address(fmt.Sprintf("%s.calls[%d].contract", field, i), r.Contract), method
	}
}
