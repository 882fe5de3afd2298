package tron

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// lifetime is how far an expiration may be ahead of the head block.
const lifetime = 24 * time.Hour

// Decode implements chain.Account.
func (a account) Decode(r chain.Request) (d chain.Decoded, _ error) {
	if len(r.Transaction) == 0 {
		return d, fmt.Errorf("wallet %s is for tron: it signs a transaction, and no message or PSBT", r.Name)
	}
	raw, rawData, err := readInput(r.Transaction)
	if err != nil {
		return d, fmt.Errorf("the transaction: %w", err)
	}
	t, err := parseTransaction(raw, r.Rescue)
	if err != nil {
		return d, fmt.Errorf("the transaction: %w", err)
	}
	sender, err := a.sender(r, t.owner)
	if err != nil {
		return d, err
	}
	d.Command = fsm.SignTransfer{Fee: fsm.UnitsOf(t.maxFee()), Size: uint32(t.size())}
	d.Expiration, d.Lifetime = fsm.Time(min(t.expires, math.MaxInt64)), lifetime
	d.Reaches(sender.Path)
	if r.ToPath != "" {
		own, err := a.keys.Child(r.ToPath)
		if err != nil {
			return d, fmt.Errorf("to_path: %w", err)
		}
		if addressOf(own) != t.to {
			return d, fmt.Errorf("to_path: it leads to %s, and the recipient is %s", addressOf(own), t.to)
		}
		d.Reaches(own.Path)
	}
	d.Inputs = []hsm.WalletInput{sender.ECDSAInput(t.id())}
	d.HasID = func(id string) bool { return id == fmt.Sprintf("%x", t.id()) }
	d.Assemble = func(signatures [][]byte) (chain.Signed, error) { return t.assemble(signatures[0]) }
	d.Warnings, d.Contradiction = t.warnings(), t.contradiction(rawData)
	if own := r.ToPath != ""; r.Rescue && t.reclaims(own) {
		d.Command.Transfer, err = t.reclamation()
	} else {
		d.Command.Transfer, err = t.transfer(own)
	}
	return d, err
}

func (t *transaction) contradiction(rawData json.RawMessage) string {
	names := t.disagreements(rawData)
	if len(names) == 0 {
		return ""
	}
	return "the transaction's raw_data and raw_data_hex disagree in " + strings.Join(names, ", ") +
		", and only raw_data_hex would be signed: encode the transaction again after you edit it, or pass only raw_data_hex"
}

func (t *transaction) warnings() (all []string) {
	if t.contract == triggerType && t.feeLimit == 0 {
		all = append(all, "the token transfer has no fee_limit, so it will probably fail for lack of energy: build it with one")
	}
	return all
}

// sender returns the key at the request's path, if that is the transaction's owner.
func (a account) sender(r chain.Request, owner address) (hd.Child, error) {
	child, err := a.keys.Child(r.Path)
	if err != nil {
		return child, err
	}
	if r.From != "" {
		from, err := parseAddress(r.From)
		if err != nil {
			return child, fmt.Errorf("from: %w", err)
		}
		if from != owner {
			return child, fmt.Errorf("from: the transaction's owner_address is %s, not %s", owner, from)
		}
	}
	switch own := addressOf(child); {
	case own == owner:
		return child, nil
	case a.keys.HD():
		return child, fmt.Errorf("the transaction's owner_address is %s, and the path leads to %s; name the sender's path", owner, own)
	default:
		return child, fmt.Errorf("the transaction's owner_address is %s, and the wallet's address is %s", owner, own)
	}
}

// transfer is what the rules judge. Own says that the recipient has been derived from the wallet's key.
func (t *transaction) transfer(own bool) (fsm.Transfer, error) {
	x := fsm.Transfer{Kind: fsm.KindTransfer, From: t.owner.String(), Memo: t.memo}
	p := fsm.Payment{To: t.to.String(), Amount: fsm.UnitsOf(t.amount), Own: own}
	switch t.contract {
	case triggerType:
		p.Token = t.token.String()
	case delegateType:
		x.Kind = fsm.KindDelegation
	case undelegateType:
		x.Kind = fsm.KindUndelegation
	}
	switch {
	case x.Kind == fsm.KindTransfer:
		x.Payments = []fsm.Payment{p}
	case own:
		x.Delegation = fsm.Delegation{To: p.To, Staked: p.Amount}
	default:
		return x, fmt.Errorf("%w: energy is delegated only to the wallet's own addresses; if %s is one, name its path with --to-path "+
			"(to_path in the API)", chain.ErrRefused, t.to)
	}
	return x, nil
}

func (t *transaction) assemble(signature []byte) (chain.Signed, error) {
	if len(signature) != signatureSize || signature[signatureSize-1] > 1 {
		return chain.Signed{}, errors.New("the token's signature is not r, s and a parity")
	}
	id, signed := t.id(), t.signed(signature)
	return chain.Signed{ID: hex.EncodeToString(id[:]), Transaction: signed, Signature: signature, Text: hex.EncodeToString(signed)}, nil
}
