package wallet

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Withdrawal is the id of one payment in a transaction with several.
type Withdrawal = chain.Withdrawal

// assign gives each withdrawal to the first payment that fits it and has none yet. It goes by destination and not by position, because
// wallet software shuffles the outputs of a transaction.
func (a account) assign(c *fsm.SignTransfer, all []Withdrawal) error {
	if len(all) == 0 {
		return nil
	}
	payments := c.Transfer.Payments
	if len(all) > len(payments) {
		return invalid("there are %d withdrawals, and the transaction has %d payments", len(all), len(payments))
	}
	c.Confirmations = make([]fsm.Confirmation, len(payments))
	for _, w := range all {
		to, err := a.parse(w.To)
		if err != nil || w.ID == "" {
			return invalid("withdrawal %.130q needs an id, and its destination's address", w.ID)
		}
		i := slices.IndexFunc(payments, func(p fsm.Payment) bool {
			return p.To == to && p.Withdrawal == "" && (w.Amount == "" || w.Amount == p.Amount.Int().String())
		})
		if i < 0 {
			return invalid("withdrawal %.130q fits no payment: compare its destination, and its amount in the smallest unit", w.ID)
		}
		payments[i].Withdrawal, c.Confirmations[i] = w.ID, w.Confirmation
	}
	return nil
}

// confirmationText is what a second service signs for a command: one text, or one for each payment with an id, between empty lines.
func confirmationText(s *fsm.State, c *fsm.SignTransfer) (text string) {
	cluster := s.ClusterID()
	if c.Transfer.Withdrawal != "" {
		return c.Transfer.ConfirmationText(cluster, c.Name, c.Confirmation.IssuedAt)
	}
	for i, p := range c.Transfer.Payments {
		if p.Withdrawal == "" {
			continue
		}
		if text != "" {
			text += "\n"
		}
		text += c.Transfer.Alone(i).ConfirmationText(cluster, c.Name, c.Confirmations[i].IssuedAt)
	}
	return text
}
