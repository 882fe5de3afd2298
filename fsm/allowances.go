package fsm

import (
	"math/big"
	"slices"
)

// AllowanceChange says how a payment changes a token allowance, which is the amount that a spender may withdraw from the wallet. The
// numeric values are stored, so add new values only at the end.
type AllowanceChange uint8

// These are the ways in which a payment can change an allowance.
const (
	NoAllowance   AllowanceChange = 0 // an ordinary payment
	SetsAllowance AllowanceChange = 1 // ERC-20 approve
	AddsAllowance AllowanceChange = 2 // increaseAllowance or a permit; permits add up, because the spender can use each of them
)

// MaxAllowances is the most allowances that are stored for one wallet, and the most that one reply lists. At the limit, allowances that
// have expired or were swept (see Allowance.Swept) are dropped to make room for new ones.
const MaxAllowances = 5000

// Allowance records how much of a token a spender was last allowed to withdraw from one of a wallet's addresses. The cluster sees
// withdrawals only if the spender is another address of the same wallet. Withdrawals by other spenders do not reduce the recorded amount.
type Allowance struct {
	Wallet  KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	ChainID uint64  `cbor:"2,keyasint,omitempty" level:"2"`
	Owner   string  `cbor:"3,keyasint,omitempty" level:"2"`
	Token   string  `cbor:"4,keyasint,omitempty" level:"2"`
	Spender string  `cbor:"5,keyasint,omitempty" level:"2"`
	Amount  Units   `cbor:"6,keyasint,omitempty" level:"2"`
	// ID identifies the latest transaction or signed message that changed the allowance.
	ID string `cbor:"7,keyasint,omitempty" level:"2"`
	At Time   `cbor:"8,keyasint,omitempty" level:"2"`
	// NextNonce is one more than the highest nonce of the transactions that gave this allowance. A transaction with at least this nonce is
	// mined after all of them, so only such a transaction can lower the recorded amount.
	NextNonce uint64 `cbor:"9,keyasint,omitempty" level:"2"`

	// Expires is the latest deadline among the permits that gave this allowance. It is zero if any part of the allowance was given without
	// a deadline. The record is not deleted at that time, because the allowance from an ERC-2612 permit stays valid if the permit was
	// submitted before its deadline. An expired record is deleted only to make room for a new one.
	Expires Time `cbor:"10,keyasint,omitempty" level:"3"`
	// Swept is true if the spender is one of the wallet's own addresses, and has already withdrawn tokens under this allowance.
	Swept bool `cbor:"11,keyasint,omitempty" level:"3"`
}

// Expired reports whether the allowance's last deadline has passed.
func (a *Allowance) Expired(now Time) bool { return !a.Expires.IsZero() && a.Expires.Before(now) }

func (a *Allowance) id() string {
	return walletRecordID(a.Wallet, formatUint(a.ChainID)+" "+a.Owner+" "+a.Token+" "+a.Spender)
}

// Allowances returns a wallet's open allowances.
func (ws Wallets) Allowances(name KeyName) []*Allowance {
	return recordsOfWallet(ws.state.allowances, name)
}

// DisplayAmount returns the allowance's amount for display, with the token's symbol. The symbol and the number of decimals come from the
// wallet's rules.
func (a *Allowance) DisplayAmount(w *Wallet) (amount Decimal, symbol string) {
	asset, _ := w.chain(a.ChainID).asset(a.Token)
	return decimalOf(a.Amount.Int(), asset.Decimals), asset.Symbol
}

// findAllowance looks up the allowance that the payment p would change. If no such allowance is stored, it returns a new allowance with a
// zero amount, and false.
func (c *SignTransfer) findAllowance(s *State, p Payment) (_ *Allowance, open bool) {
	a := &Allowance{Wallet: c.Name, ChainID: c.Transfer.ChainID, Owner: c.Transfer.From, Token: p.Token, Spender: p.To}
	if stored, has := s.allowances.Get(a.id()); has {
		return stored, true
	}
	return a, false
}

// allowancesOverLimit returns how many stored allowances must be dropped to make room for the transfer's new allowances within
// MaxAllowances. The result is zero or negative if there is enough room.
func (d *decision) allowancesOverLimit() int {
	opened := 0
	for _, p := range d.Transfer.Payments {
		if p.Allowance == NoAllowance || p.revokes() {
			continue
		}
		if _, open := d.findAllowance(d.state, p); !open {
			opened++
		}
	}
	return min(opened, int(d.state.windows.count(d.Name, allowanceCount))+opened-MaxAllowances)
}

// lapsedAllowances returns up to n of the wallet's allowances that may be dropped to make room for new ones. These are allowances that have
// expired or are marked Swept. It skips any allowance that the transfer c changes.
func (s *State) lapsedAllowances(c *SignTransfer, n int) (all []*Allowance) {
	if n <= 0 {
		return nil
	}
	for _, a := range s.Wallets().Allowances(c.Name) {
		changes := func(p Payment) bool { return a.Owner == c.Transfer.From && a.Token == p.Token && a.Spender == p.To }
		if len(all) < n && (a.Swept || a.Expired(s.now)) && !slices.ContainsFunc(c.Transfer.Payments, changes) {
			all = append(all, a)
		}
	}
	return all
}

// changeAllowances records what a transfer does to the wallet's allowances.
func (c *SignTransfer) changeAllowances(s *State) {
	for _, p := range c.Transfer.Payments {
		if p.Allowance != NoAllowance {
			c.recordAllowance(s, p)
		} else if owner := c.Transfer.Owner(); owner != "" && s.FeatureLevel() >= WayOutLevel {
			c.deductFromAllowance(s, owner, p)
		}
	}
}

// deductFromAllowance handles a payment in which the sender withdraws tokens from owner, another address of the same wallet. It subtracts
// the payment from the allowance that owner gave to the sender.
func (c *SignTransfer) deductFromAllowance(s *State, owner string, p Payment) {
	a := Allowance{Wallet: c.Name, ChainID: c.Transfer.ChainID, Owner: owner, Token: p.Token, Spender: c.Transfer.From}
	was, open := s.allowances.Get(a.id())
	if !open {
		return
	}
	left := new(big.Int).Sub(was.Amount.Int(), p.Amount.Int())
	if left.Sign() <= 0 {
		was.remove(s)
		return
	}
	a = *was
	a.Amount, a.Swept = UnitsOf(left), true
	s.allowances.Set(a.id(), &a)
}

// recordAllowance updates the stored allowance for a payment that sets or increases an allowance. The blockchain executes transactions in
// the order of their nonces, which may differ from the order of signing. A transaction therefore lowers the stored amount only if its nonce
// is higher than the nonces of the transactions that gave the allowance.
func (c *SignTransfer) recordAllowance(s *State, p Payment) {
	was, open := c.findAllowance(s, p)
	next := *was
	switch {
	case p.Allowance == AddsAllowance && p.Amount != "":
		next.Amount = UnitsOf(new(big.Int).Add(was.Amount.Int(), p.Amount.Int()))
	case p.Allowance == SetsAllowance && (c.Nonce != nil && *c.Nonce >= was.NextNonce || p.Amount.Int().Cmp(was.Amount.Int()) > 0):
		next.Amount = p.Amount
	default:
		return
	}
	if next.ID, next.At = c.ID, s.now; c.Nonce != nil {
		next.NextNonce = max(was.NextNonce, *c.Nonce, *c.Nonce+1) // *c.Nonce is included because *c.Nonce+1 may overflow to 0
	}
	if next.Swept, next.Expires = false, max(was.Expires, c.Expires); c.Expires.IsZero() || open && was.Expires.IsZero() {
		next.Expires = 0
	}
	if open {
		was.remove(s)
	}
	if next.Amount != "" {
		s.allowances.Set(next.id(), &next)
		s.windows.add(walletRecordID(next.Wallet, allowanceCount), big.NewInt(1))
	}
}

func (a *Allowance) remove(s *State) {
	s.allowances.Delete(a.id())
	s.windows.add(walletRecordID(a.Wallet, allowanceCount), big.NewInt(-1))
}

func (s *restoration) restoreAllowance(a *Allowance) error {
	s.state.windows.add(walletRecordID(a.Wallet, allowanceCount), big.NewInt(1))
	return nil
}
