package solana

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"math/big"
	"slices"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Decode implements chain.Account.
func (a account) Decode(r chain.Request) (d chain.Decoded, _ error) {
	switch {
	case len(r.Transaction) == 0:
		return d, invalid("wallet %s is for Solana, and signs only transactions", r.Name)
	case r.Path+r.ToPath != "":
		return d, errOneAddress
	case r.From != "" && r.From != a.address.String():
		return d, invalid("from: the wallet's address is %s, not %.44q", a.address, r.From)
	}
	m, err := parse(r.Transaction)
	switch {
	case err != nil:
		return d, err
	case m.signers > 1:
		return d, refused("the message has %d signers; the wallet must be the only one, and pay the fee", m.signers)
	case m.accounts[0] != a.address:
		return d, invalid("the fee payer is %s, and the wallet's address is %s", m.accounts[0], a.address)
	}
	e, err := interpret(m, r.Rescue)
	if err != nil {
		return d, err
	}
	t := fsm.Transfer{Kind: fsm.KindTransfer, From: a.address.String(), Memo: string(e.memo)}
	for _, reference := range e.references { // like a memo, it can decide who is credited, so an approval covers it
		t.Details = append(t.Details, fsm.ReferenceDetail+reference.String())
	}
	if t.Payments, err = e.payments(r); err != nil {
		return d, err
	}
	d.Command = fsm.SignTransfer{Transfer: t, Fee: fsm.UnitsOf(e.fee()), Size: uint32(len(m.signed(nil)) + ed25519.SignatureSize)}
	d.Inputs = []hsm.WalletInput{{Plain: hsm.SignInput{Scheme: hsm.SchemeEd25519, Message: m.raw}}}
	d.Blockhash = base58.Encode(m.blockhash)
	d.HasID = func(id string) bool { return ed25519.Verify(a.address[:], m.raw, base58.Decode(id)) }
	d.Assemble = func(signatures [][]byte) (chain.Signed, error) {
		raw := m.signed(signatures[0])
		return chain.Signed{ID: base58.Encode(signatures[0]), Transaction: raw, Text: base64.StdEncoding.EncodeToString(raw)}, nil
	}
	return d, nil
}

// payments name the owner of a token account and not the account, so that one address in a rule or a list covers every asset.
func (e *effects) payments(r chain.Request) (all []fsm.Payment, _ error) {
	candidates, err := e.candidates(r)
	if err != nil {
		return nil, err
	}
	owners := map[token]map[address]address{} // by token, and then by token account
	for _, t := range e.transfers {
		p, to := fsm.Payment{Amount: fsm.UnitsOf(new(big.Int).SetUint64(t.amount))}, t.to
		if t.token != nil {
			if err := t.checkDecimals(r.Rules); err != nil {
				return nil, err
			}
			if owners[*t.token] == nil {
				owners[*t.token] = byTokenAccount(candidates, *t.token)
			}
			owner, known := owners[*t.token][t.to]
			if !known {
				return nil, invalid("the owner of the token account %s is not known: name them as a recipient (--recipient), or add "+
					"CreateIdempotent to the message; a wallet pays only associated token accounts", t.to)
			}
			p.Token, to = t.token.mint.String(), owner
		}
		p.To, p.Own = to.String(), to == e.payer
		all = append(all, p)
	}
	return all, nil
}

// candidates are those who may own a token account that is paid. A derivation proves it, so no claim of the caller is believed.
func (e *effects) candidates(r chain.Request) ([]address, error) {
	if max(len(r.Recipients), len(r.Withdrawals)) > maxItemsV1 { // each costs a derivation for each mint
		return nil, invalid("a transaction has at most %d recipients or withdrawals", maxItemsV1)
	}
	all, named := []address{e.payer}, slices.Clone(r.Recipients)
	for _, c := range e.created {
		all = append(all, c.owner)
	}
	for _, w := range r.Withdrawals {
		named = append(named, w.To)
	}
	if r.Rescue && r.Rules != nil && r.Rules.Rescue != "" {
		named = append(named, r.Rules.Rescue)
	}
	for _, text := range named {
		a, err := parseAddress(text)
		if err != nil {
			return nil, fmt.Errorf("recipient: %w", err)
		}
		all = append(all, a)
	}
	return all, nil
}

func byTokenAccount(owners []address, t token) map[address]address {
	all := map[address]address{}
	for _, owner := range owners {
		all[t.account(owner)] = owner
	}
	return all
}

// checkDecimals catches rules whose limits are off by a power of ten. The chain compares the instruction's decimals with the mint's.
func (t transfer) checkDecimals(rules *fsm.WalletRules) error {
	if rules == nil || rules.Chain(0) == nil {
		return nil
	}
	mint := t.token.mint.String()
	for _, token := range rules.Chain(0).Tokens {
		if token.Contract == mint && token.Decimals != t.decimals {
			return invalid("the transfer gives %s %d decimals, and the wallet's rules give it %d", token.Symbol, t.decimals, token.Decimals)
		}
	}
	return nil
}
