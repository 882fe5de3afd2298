package bitcoin

import (
	"cmp"
	"fmt"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
)

// Decode implements chain.Account.
func (a account) Decode(r chain.Request) (d chain.Decoded, _ error) {
	if len(r.PSBT) == 0 {
		return d, fmt.Errorf("wallet %s is for bitcoin: a Bitcoin wallet signs a PSBT, and an Ethereum wallet a transaction or a message", r.Name)
	}
	spend, err := a.wallet.Decode(r.PSBT)
	if err != nil {
		return d, err
	}
	d.Command = fsm.SignTransfer{Fee: units(spend.Fee), Size: uint32(len(r.PSBT))}
	for _, in := range spend.Inputs {
		d.Command.Consumes = append(d.Command.Consumes, in.Outpoint)
		d.Command.Coins.Inputs = append(d.Command.Coins.Inputs, fsm.Coin{Name: in.Outpoint, Amount: units(in.Amount), Path: in.Path})
		d.Reaches(in.Path)
	}
	t := &d.Command.Transfer
	for _, out := range spend.Outputs {
		d.Reaches(out.Path)
		if out.Own && (len(out.Path) == 0 || out.Path[0] == changeBranch) {
			d.Command.Coins.Change = append(d.Command.Coins.Change, fsm.Coin{Name: out.Address, Amount: units(out.Amount), Path: out.Path})
		} else {
			t.Payments = append(t.Payments, fsm.Payment{To: out.Address, Amount: units(out.Amount), Own: out.Own})
		}
	}
	// A fee bump may shuffle the outputs, and must still be the transfer that was approved.
	slices.SortFunc(t.Payments, func(p, q fsm.Payment) int {
		return cmp.Or(strings.Compare(p.To, q.To), p.Amount.Int().Cmp(q.Amount.Int()))
	})
	if t.Kind = fsm.KindTransfer; len(t.Payments) == 0 {
		t.Kind = fsm.KindCancellation
	}
	for i, in := range spend.Signings() {
		d.Inputs = append(d.Inputs, in.ForWallet(spend.signers[i]))
	}
	d.HasID = func(id string) bool { return id == spend.TxID }
	d.Assemble = func(signatures [][]byte) (s chain.Signed, err error) {
		s.ID = spend.TxID
		s.PSBT, s.Transaction, err = spend.Signed(signatures)
		return s, err
	}
	return d, nil
}

func units(satoshis int64) fsm.Units { return fsm.UnitsOf(big.NewInt(satoshis)) }

// changeBranch is the first index of the path of change (BIP-44).
const changeBranch = 1
