package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// withCoins gives each input one coin, and pays one as change to an index.
func withCoins(c fsm.SignTransfer, change uint32) fsm.SignTransfer {
	for _, name := range c.Consumes {
		c.Coins.Inputs = append(c.Coins.Inputs, fsm.Coin{Name: name, Amount: inUnits("1", 8), Path: []uint32{0, 7}})
	}
	c.Coins.Change = []fsm.Coin{{Name: hot, Amount: inUnits("1", 8), Path: []uint32{1, change}}}
	return c
}

func (x *exchange) history(c fsm.SignTransfer) fsm.SignedTransaction {
	x.t.Helper()
	r, events := x.try(c)
	for _, e := range events {
		if _, err := fsm.DecodeEvent(e.Encode()); err != nil {
			x.t.Fatal(err)
		}
	}
	all, rest := fsm.MergeCoinEvents(events)
	if len(all) != 1 || len(rest) > 0 || len(events) > 1+fsm.MaxCoinsEvents {
		x.t.Fatalf("%s, with %d events", r.Message, len(events))
	}
	return fsm.ParseSignedTransaction(all[0])
}

func TestTheHistoryNamesCoinsAndConsolidations(t *testing.T) {
	rules := changed(bitcoinRules("2"), func(r *fsm.WalletRules) { r.Addresses = 1000 })
	x := newExchange(t, rules)
	x.signs(toChange("z")) // level 2 cannot record coins
	x.raised()
	want := fsm.SignedTransaction{
		Kind: fsm.KindConsolidation, ID: "tx2", MaxFee: "0.00001", Change: []fsm.SignedCoin{{Amount: "1", Path: "1/999", Name: hot}},
		Inputs: []fsm.SignedCoin{{Amount: "1", Path: "0/7", Name: "a"}, {Amount: "1", Path: "0/7", Name: "b"}},
	}
	if diff := cmp.Diff(want, x.history(withCoins(toChange("ab"), 999))); diff != "" {
		t.Error(diff)
	}
	x.signs(withCoins(bitcoins("c", "1", shop), 0))
	for inputs, kind := range map[string]fsm.TransferKind{"ab": fsm.KindConsolidation, "c": fsm.KindCancellation} {
		if got := x.history(withCoins(toChange(inputs), 0)).Kind; got != kind {
			t.Errorf("a replacement of %s is a %s", inputs, got)
		}
	}

	x.must(setRules(changed(rules, func(r *fsm.WalletRules) { r.ChangeAddresses = 20 })))
	x.expect(withCoins(toChange("d"), 20), fsm.CodeDenied, "1/20, and change_addresses allows only the first 20")
	x.signs(withCoins(toChange("d"), 19))

	x.countAgain(x.loses(func(signs func(fsm.SignTransfer)) { signs(withCoins(bitcoins("ef", "1", shop), 0)) }))
	x.signs(withCoins(bitcoins("fg", "1", shop), 0)) // the restore has learnt the inputs, so this counts once
}

func TestTheLargestTransactionKeepsAllItsCoins(t *testing.T) {
	x, c := newExchange(t, bitcoinRules("2")).raised(), toChange("")
	for i := range 500 {
		coin := fsm.Coin{Name: fmt.Sprintf("%0200d", i), Amount: fsm.Units(strings.Repeat("9", 100)), Path: []uint32{1 << 31, 1 << 31}}
		c.Consumes, c.Coins.Inputs, c.Coins.Change = append(c.Consumes, coin.Name), append(c.Coins.Inputs, coin), append(c.Coins.Change, coin)
	}
	if got := x.history(c); len(got.Inputs) != 500 || len(got.Change) != 500 || got.ID != "tx1" {
		t.Errorf("%s has %d inputs and %d of change", got.ID, len(got.Inputs), len(got.Change))
	}
}
