package fsm

import "math/big"

// AllowanceChange says what a payment does to what a spender may take. The numbers are stored: append only.
type AllowanceChange uint8

// The changes of an allowance.
const (
	NoAllowance   AllowanceChange = 0 // an ordinary payment
	SetsAllowance AllowanceChange = 1 // ERC-20 approve
	AddsAllowance AllowanceChange = 2 // increaseAllowance, and permits, of which each can be used
)

// MaxAllowances of one wallet are open. They are listed in one reply.
const MaxAllowances = 5000

// Allowance is what a spender was last allowed to take of a token. The cluster does not learn how much of it was taken.
type Allowance struct {
	Wallet  KeyName `cbor:"1,keyasint,omitempty" level:"2"`
	ChainID uint64  `cbor:"2,keyasint,omitempty" level:"2"`
	Owner   string  `cbor:"3,keyasint,omitempty" level:"2"`
	Token   string  `cbor:"4,keyasint,omitempty" level:"2"`
	Spender string  `cbor:"5,keyasint,omitempty" level:"2"`
	Amount  Units   `cbor:"6,keyasint,omitempty" level:"2"`
	ID      string  `cbor:"7,keyasint,omitempty" level:"2"` // of the latest transaction or message that changed it
	At      Time    `cbor:"8,keyasint,omitempty" level:"2"`
	// NextNonce is the lowest nonce with which a transaction is mined after all those that gave the allowance.
	NextNonce uint64 `cbor:"9,keyasint,omitempty" level:"2"`
}

func (a *Allowance) id() string {
	return inWallet(a.Wallet, formatUint(a.ChainID)+" "+a.Owner+" "+a.Token+" "+a.Spender)
}

// Allowances lists the open ones of a wallet.
func (ws Wallets) Allowances(name KeyName) []*Allowance { return ofWallet(ws.state.allowances, name) }

// InUnits is the allowance in the unit that the wallet's rules give its token.
func (a *Allowance) InUnits(w *Wallet) (amount Decimal, symbol string) {
	asset, _ := w.chain(a.ChainID).asset(a.Token)
	return decimalOf(a.Amount.Int(), asset.Decimals), asset.Symbol
}

// allowance finds the one that a payment of the transfer changes, or else returns it empty.
func (c *SignTransfer) allowance(s *State, p Payment) (_ *Allowance, open bool) {
	a := &Allowance{Wallet: c.Name, ChainID: c.Transfer.ChainID, Owner: c.Transfer.From, Token: p.Token, Spender: p.To}
	if stored, has := s.allowances.Get(a.id()); has {
		return stored, true
	}
	return a, false
}

// allow records a payment's allowance. The chain orders transactions by their nonces, and not by when they were signed, so only a later
// nonce lowers an allowance.
func (c *SignTransfer) allow(s *State, p Payment) {
	was, open := c.allowance(s, p)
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
	if open {
		was.remove(s)
	}
	if next.Amount != "" {
		s.allowances.Set(next.id(), &next)
		s.windows.add(inWallet(next.Wallet, allowanceCount), big.NewInt(1))
	}
}

func (a *Allowance) remove(s *State) {
	s.allowances.Delete(a.id())
	s.windows.add(inWallet(a.Wallet, allowanceCount), big.NewInt(-1))
}

func (s *restoration) restoreAllowance(a *Allowance) error {
	s.state.windows.add(inWallet(a.Wallet, allowanceCount), big.NewInt(1))
	return nil
}
