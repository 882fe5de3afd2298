package solana

import (
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Chain implements chain.Chain.
type Chain struct{}

var (
	_ chain.KeyImporter      = Chain{}
	_ chain.RecipientChecker = Chain{}
	_ chain.PartialRescuer   = Chain{}
)

// Family implements chain.Chain.
func (Chain) Family() fsm.Family { return fsm.Solana }

// Plan implements chain.Chain. A key from a phrase has one address like any other.
func (Chain) Plan(o chain.Options) (chain.Plan, error) {
	if o.Network+o.Script != "" {
		return chain.Plan{}, errors.New("network and script are for Bitcoin; a Solana transaction does not name its network")
	}
	return chain.Plan{Algorithm: hsm.Ed25519, AccountPath: accountPath}, nil
}

// Open implements chain.Chain.
func (Chain) Open(a fsm.Account, publicKey []byte, _ uint32) (chain.Account, error) {
	if a.HD() {
		return nil, errOneAddress
	}
	key, err := hsm.ParsePublicKey(hsm.Ed25519, publicKey)
	if err != nil {
		return nil, err
	}
	return account{address(key)}, nil
}

// ParseAddress implements chain.Chain.
func (Chain) ParseAddress(_, text string) (string, error) {
	a, err := parseAddress(text)
	return a.String(), err
}

// IsZeroAddress implements chain.Chain.
func (Chain) IsZeroAddress(_, text string) bool { return text == address{}.String() }

// SampleAddress implements chain.Chain.
func (Chain) SampleAddress() string { return "BLbDu5FZUdSfLrGejhuaWw5iMJBo3j3TVRyPv9rfJyMA" }

// Doubt implements chain.RecipientChecker. A multisig's vault is off the curve too, so this is no reason to refuse.
func (Chain) Doubt(text string) string {
	if a, err := parseAddress(text); err != nil || a.onCurve() {
		return ""
	}
	return "is off the curve, so it has no private key: unless it is a program's vault, it is a token account or mistyped, " +
		"and what is paid to it may be lost"
}

// LeftBehind implements chain.PartialRescuer.
func (Chain) LeftBehind() string {
	return "tokens in other token accounts than the wallet's associated ones, Token-2022 tokens with a transfer hook or a confidential " +
		"balance, the rent of token accounts, staked SOL, or what other programs hold"
}

type account struct{ address address }

// Address implements chain.Account.
func (a account) Address(path string) (chain.Address, error) {
	if path != "" {
		return chain.Address{}, errOneAddress
	}
	return chain.Address{Address: a.address.String()}, nil
}
