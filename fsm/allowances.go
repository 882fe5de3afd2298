package fsm

import (
	"math/big"
	"slices"
)

// AllowanceChange says what a payment does to what a spender may take. The numbers are stored: append only.
type AllowanceChange uint8

// The changes of an allowance.
const (
	NoAllowance   AllowanceChange = 0 // an ordinary payment
	SetsAllowance AllowanceChange = 1 // ERC-20 approve
	AddsAllowance AllowanceChange = 2 // increaseAllowance, and permits, which add up because each can be used
)

// MaxAllowances bounds the allowances that are stored for one wallet, and listed in one reply. Lapsed allowances are dropped to make
// room for new ones.
const MaxAllowances = 5000

// Allowance is the amount of a token that a spender was last allowed to take. The cluster sees only what the wallet's own addresses
// take from it, and not what other spenders take.
type Allowance struct {
	Wallet  KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	ChainID uint64  `cbor:"2,keyasint,omitempty" level:"2"`
	Owner   string  `cbor:"3,keyasint,omitempty" level:"2"`
	Token   string  `cbor:"4,keyasint,omitempty" level:"2"`
	Spender string  `cbor:"5,keyasint,omitempty" level:"2"`
	Amount  Units   `cbor:"6,keyasint,omitempty" level:"2"`
	ID      string  `cbor:"7,keyasint,omitempty" level:"2"` // of the latest transaction or message that changed it
	At      Time    `cbor:"8,keyasint,omitempty" level:"2"`
	// NextNonce is the lowest nonce with which a transaction is mined after every transaction that gave the allowance.
	NextNonce uint64 `cbor:"9,keyasint,omitempty" level:"2"`

	// Expires is the latest deadline of the permits that gave the allowance. It is zero if any transaction or permit that gave the
	// allowance has no deadline. An ERC-2612 permit that was submitted in time outlasts its deadline, so the record stays until its
	// room is needed.
	Expires Time `cbor:"10,keyasint,omitempty" level:"3"`
	Swept   bool `cbor:"11,keyasint,omitempty" level:"3"` // the spender is an address of the wallet, and has drawn on it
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

// InUnits returns the allowance's amount in the unit that the wallet's rules give its token.
func (a *Allowance) InUnits(w *Wallet) (amount Decimal, symbol string) {
	asset, _ := w.chain(a.ChainID).asset(a.Token)
	return decimalOf(a.Amount.Int(), asset.Decimals), asset.Symbol
}

// findAllowance returns the stored allowance that a payment of the transfer changes. If none is stored, it returns an empty allowance and
// false.
func (c *SignTransfer) findAllowance(s *State, p Payment) (_ *Allowance, open bool) {
	a := &Allowance{Wallet: c.Name, ChainID: c.Transfer.ChainID, Owner: c.Transfer.From, Token: p.Token, Spender: p.To}
	if stored, has := s.allowances.Get(a.id()); has {
		return stored, true
	}
	return a, false
}

// allowancesOverLimit returns by how many allowances the transfer would take the wallet above MaxAllowances.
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

// lapsedAllowances returns at most n allowances that have expired or were swept, and that the transfer does not change.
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
			c.sweepAllowance(s, owner, p)
		}
	}
}

// sweepAllowance subtracts a payment from the allowance that one of the wallet's addresses has given to the sender.
func (c *SignTransfer) sweepAllowance(s *State, owner string, p Payment) {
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

// recordAllowance records a payment's allowance. The chain orders transactions by their nonces, and not by when they were signed, so only a
// later nonce lowers an allowance.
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
		next.NextNonce = max(was.NextNonce, *c.Nonce, *c.Nonce+1) // the last nonce has no successor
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
