package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// MaxRescue is the longest time for which one approval can keep a wallet's rescue open.
const MaxRescue = 7 * day

// RescuePlan describes a rescue, which moves the funds of a compromised or deactivated wallet to its rescue address. Once approvers have
// agreed to the plan, the identity By can have such transfers signed without further approval.
type RescuePlan struct {
	By  Who           `cbor:"1,keyasint,omitempty"`
	To  string        `cbor:"2,keyasint,omitempty"` // repeats WalletRules.Rescue, so that approvers see the address
	For time.Duration `cbor:"3,keyasint,omitempty"`
	// Addresses is the number of an HD wallet's address indexes that the rescue can use. It can exceed WalletRules.Addresses, and then
	// extends the wallet's range.
	Addresses uint32         `cbor:"4,keyasint,omitempty"`
	Budgets   []RescueBudget `cbor:"5,keyasint,omitempty"`
	Calls     []RescueCall   `cbor:"6,keyasint,omitempty"`
}

// RescueBudget limits what a rescue may spend on one chain for fees and for top-ups of the wallet's own addresses. Amount is the total for
// both, in the chain's native coin.
type RescueBudget struct {
	ChainID uint64  `cbor:"1,keyasint,omitempty"`
	Amount  Decimal `cbor:"2,keyasint,omitempty"`
}

// RescueCall is a contract call that a rescue allows, to withdraw funds from the contract. Any of the wallet's addresses can make the call.
// The call must have exactly this data, and must carry no payment.
type RescueCall struct {
	ChainID  uint64 `cbor:"1,keyasint,omitempty"`
	Contract string `cbor:"2,keyasint,omitempty"`
	Data     []byte `cbor:"3,keyasint,omitempty"`
}

// OpenRescue is a wallet's rescue in progress. It holds the approved plan and what has been spent under that plan.
type OpenRescue struct {
	Plan   RescuePlan `cbor:"1,keyasint,omitzero"`
	Opened uint64     `cbor:"2,keyasint,omitempty"` // the log index at which the rescue was opened
	Until  Time       `cbor:"3,keyasint,omitempty"`
	Spent  []Units    `cbor:"4,keyasint,omitempty"` // the amount spent from each budget, in the order of Plan.Budgets
	Signed uint32     `cbor:"5,keyasint,omitempty"` // the number of transfers signed; fee bumps do not count
}

// rescueCharge records that a transfer was signed under an open rescue, and how much it took from the rescue's budget.
type rescueCharge struct {
	Opened uint64 `cbor:"1,keyasint,omitempty"`
	Cost   Units  `cbor:"2,keyasint,omitempty"` // the highest cost among the transfer's transactions
}

// RescueAt returns the wallet's rescue if it is open at the given time, and otherwise nil.
func (w *Wallet) RescueAt(now Time) *OpenRescue {
	if w.Rescue == nil || !now.Before(w.Rescue.Until) {
		return nil
	}
	return w.Rescue
}

// AddressCount returns how many of an HD wallet's address indexes a node must be able to derive. A rescue can extend the range in the
// rules. The result grows only when the wallet's Revision changes.
func (w *Wallet) AddressCount() uint32 {
	if w.Rescue == nil {
		return w.Rules.Addresses
	}
	return max(w.Rules.Addresses, w.Rescue.Plan.Addresses)
}

// RescueSpent returns how much the wallet's rescue has spent from the budget Plan.Budgets[i].
func (w *Wallet) RescueSpent(i int) Decimal {
	return decimalOf(w.Rescue.Spent[i].Int(), w.chain(w.Rescue.Plan.Budgets[i].ChainID).coin().Decimals)
}

// SetRescue opens a rescue of a compromised or deactivated wallet, and replaces any open rescue. If Plan is nil, it closes the rescue.
type SetRescue struct {
	Name   KeyName     `cbor:"1,keyasint,omitempty"`
	Plan   *RescuePlan `cbor:"2,keyasint,omitempty"`
	Reason string      `cbor:"3,keyasint,omitempty"`
}

func (c SetRescue) key() KeyName { return c.Name }
func (c SetRescue) urgent() bool { return c.Plan == nil }

// basis ties a request for this command to the wallet's current revision. Closing a rescue changes the revision, so approving an older
// request cannot reopen the rescue.
func (c SetRescue) basis(s *State) any { return s.Wallets().Of(c.Name).Revision }

// replay does nothing, because a restore need not repeat this command. After a restore every wallet is held until its approvers release it,
// and the release closes any rescue.
func (c SetRescue) replay(*restore) Taken { return Taken{} }

func (c SetRescue) apply(x *execution) error {
	s := x.state
	key, was, err := s.Wallets().find(c.Name)
	if err = cmp.Or(err, ValidReason(c.Reason)); err != nil {
		return err
	}
	next, event := *was, Event{Subject: keySubject(key.Name), SubjectID: string(key.ID), To: "closed", Reason: c.Reason}
	// The new revision keeps nodes from returning a signature that was made under the earlier rescue.
	next.Rescue, next.Revision = nil, x.index
	if x.asked = true; c.Plan == nil && was.RescueAt(s.now) == nil {
		return refuse(CodeConflict, "wallet %s has no open rescue", c.Name)
	}
	if p := c.Plan; p != nil {
		if err := p.check(s, key, was); err != nil {
			return err
		}
		const why = "this opens every transfer to the wallet's rescue address"
		ofClass := s.Approvals().For(OpSignRescue.Deed(), s.Classes().Record(key.Class))
		if err := x.need(why, append(ofClass, s.Wallets().approvalRule(was.Rules.Approvers))...); err != nil {
			return err
		}
		next.Rescue = &OpenRescue{Plan: *p, Opened: x.index, Until: s.now.Add(p.For), Spent: make([]Units, len(p.Budgets))}
		event.To, event.Detail = "open", fmt.Sprintf("by=%s to=%s until=%s", p.By, p.To, stamp(next.Rescue.Until))
	}
	k := *key
	if err := k.openBarrier(x); err != nil {
		return err
	}
	s.setKey(k)
	s.wallets.Set(c.Name, &next)
	x.result.KeyID = k.ID
	x.emit(event)
	return nil
}

func (p *RescuePlan) check(s *State, k *Key, w *Wallet) error {
	who, err := ParseWho(string(p.By))
	switch {
	case k.SigningAction() != OpSignRescue:
		return refuse(CodeState, "wallet %s is %s, and only one that is compromised or deactivated is rescued: see conclave key revoke",
			k.Name, k.PrimaryVersion().State)
	case s.Wallets().Held(w):
		return refuse(CodeState, "wallet %s is held: have its approvers release it first (%s)", k.Name,
			suggest.Command("conclave wallet release %s", k.Name))
	case w.Rules.Rescue == "":
		return refuse(CodeState, "the rules of wallet %s have no rescue address: add one with its approvers (conclave wallet set-rules)", k.Name)
	case p.To != w.Rules.Rescue:
		return refuse(CodeConflict, "the rescue address of wallet %s is %s, not %q", k.Name, w.Rules.Rescue, clip(p.To))
	case err != nil || who != p.By || who.IsGroup():
		return invalid("a rescue names the one identity that signs, and %q is none", clip(string(p.By)))
	case p.For < time.Minute || p.For > MaxRescue || p.For%time.Millisecond != 0:
		return invalid("a rescue is open for between 1 minute and 7 days, not for %s", p.For)
	case w.Account.HD() != (p.Addresses > 0) || p.Addresses > MaxAddresses:
		return invalid("only an HD wallet has a range of addresses, which has 1 to %d indexes", uint32(MaxAddresses))
	case len(p.Budgets) == 0:
		return invalid("a rescue needs a budget for fees and top-ups")
	}
	family := w.Account.Chain.row()
	for i, b := range p.Budgets {
		switch {
		case family.has(fieldChainID) && b.ChainID == 0:
			return invalid("a budget needs its chain id")
		case !family.has(fieldChainID) && b.ChainID != 0:
			return invalid("a %s wallet has no chain ids", family.title)
		case p.budgetIndex(b.ChainID) != i || b.Amount == "":
			return invalid("%s needs exactly one budget, with an amount", w.Account.Chain.chainName(b.ChainID))
		}
		if err := b.Amount.check("the budget", w.chain(b.ChainID).coin().Decimals); err != nil {
			return err
		}
	}
	for _, c := range p.Calls {
		decoded := decodedMethods[fmt.Sprintf("0x%x", c.Data[:min(len(c.Data), 4)])]
		switch {
		case !family.has(fieldCalls):
			return invalid("a %s wallet makes no calls", family.title)
		case !isAddress(c.Contract) || len(c.Data) == 0 || len(c.Data) > MaxCalldata:
			return invalid("a call needs a contract, and 1 to %d bytes of data", MaxCalldata)
		case decoded != "":
			return invalid("%s cannot be named as a call; a rescue allows transfers of tokens to its address anyway", decoded)
		case p.budgetIndex(c.ChainID) < 0:
			return invalid("the call of %s is on a chain without a budget", c.Contract)
		}
	}
	return p.By.known(s)
}

// budgetIndex returns the index of the chain's budget in p.Budgets, or -1 if the chain has no budget.
func (p *RescuePlan) budgetIndex(chain uint64) int {
	return slices.IndexFunc(p.Budgets, func(b RescueBudget) bool { return b.ChainID == chain })
}

// allowsCall reports whether the transfer is one of the calls in the rescue's plan. r may be nil.
func (r *OpenRescue) allowsCall(t *Transfer) bool {
	return r != nil && t.Kind == KindCall && len(t.Payments) == 0 && slices.ContainsFunc(r.Plan.Calls, func(c RescueCall) bool {
		return c.ChainID == t.ChainID && c.Contract == t.Contract && bytes.Equal(c.Data, t.Data)
	})
}

// chargeOpenRescue charges a transaction to the budget of the wallet's open rescue, and returns "". If the open rescue does not cover the
// transaction, it returns the reason why the transaction needs an approval of its own. The transaction must have passed checkRescue.
func (d *decision) chargeOpenRescue() (why string) {
	r, t := d.wallet.RescueAt(d.state.now), &d.Transfer
	i, cost := r.Plan.budgetIndex(t.ChainID), new(big.Int).Set(d.fee)
	if i < 0 {
		return "the open rescue has no budget for " + d.chainName()
	}
	if t.Memo != "" {
		return "the open rescue covers no memo, because that could credit another customer of the same address"
	}
	if d.state.FeatureLevel() >= FinishedLevel && len(t.References()) > 0 {
		return "the open rescue covers no reference, because that could credit another customer of the same address"
	}
	for _, p := range t.Payments {
		_, listed := d.chain.asset(p.Token)
		_, open := d.findAllowance(d.state, p)
		switch {
		case p.revokes() && (listed || open), !p.revokes() && p.To == r.Plan.To:
			// A revocation of an allowance and a payment to the rescue address cost the budget only the fee. touchedLimits explains why a
			// revocation needs a listed token or a recorded allowance.
		case p.Own && p.Token == "":
			cost.Add(cost, p.Amount.Int())
		default:
			return "the open rescue covers neither tokens to the wallet's own addresses, nor allowances of unlisted tokens"
		}
	}
	// Transactions that replace each other are charged only once, at the highest of their costs.
	charged, transfers := new(big.Int), 0
	for _, g := range d.before.Signings {
		if g.Rescue != nil && g.Rescue.Opened == r.Opened {
			if transfers++; g.Rescue.Cost.Int().Cmp(charged) > 0 {
				charged = g.Rescue.Cost.Int()
			}
		}
	}
	if charged.Cmp(cost) > 0 {
		cost = charged
	}
	next, spent := *r, new(big.Int).Add(r.Spent[i].Int(), new(big.Int).Sub(cost, charged))
	if d.known == nil {
		next.Signed++
	}
	switch budget := r.Plan.Budgets[i].Amount; {
	case budget.exceededBy(spent, d.chain.coin().Decimals):
		return fmt.Sprintf("the open rescue has spent %s of its budget of %s, which does not cover this", d.wallet.RescueSpent(i), budget)
	case d.known == nil && (transfers >= maxSignings || next.Signed > MaxSpends):
		// Only the transfers of this rescue are counted, so that no other client can use up its capacity.
		return "the open rescue has signed too many transfers"
	}
	next.Spent = slices.Clone(r.Spent)
	next.Spent[i] = UnitsOf(spent)
	d.rescue, d.signing.Rescue = &next, &rescueCharge{Opened: r.Opened, Cost: UnitsOf(cost)}
	return ""
}
