package fsm_test

import (
	"crypto/x509"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func hourly(r fsm.WalletRules) fsm.WalletRules { r.Period = time.Hour; return r }

func TestAStuckWithdrawalIsReplacedWhileItsIDIsRemembered(t *testing.T) {
	x := newExchange(t, hourly(confirmedRules())).raised()
	issued := x.clock
	x.wait(20 * time.Hour)
	first := confirmed(ether(0, "1", shop), "w1", issued)
	x.signs(first)
	x.wait(10 * time.Hour) // the spend has left the window, and the confirmation has expired
	x.reload()
	elsewhere := changed(first, func(c *fsm.SignTransfer) { c.Consumes = []string{"1/1"} })
	x.expect(elsewhere, fsm.CodeDenied, "signed already")
	x.signs(transaction(0), withFee(first, "0.002"))
	x.wantSpent("1 0 0.002")

	x.wait(3 * aDay) // a client cannot revive the forgotten id with a transaction that needs no confirmation
	x.signs(changed(transaction(1), func(c *fsm.SignTransfer) { c.Transfer.Withdrawal, c.Confirmation = "w1", first.Confirmation }))
	x.expect(elsewhere, fsm.CodeDenied, "has expired")
}

func TestALateReplacementKeepsAnInputOfTheFirstTransaction(t *testing.T) {
	rules := hourly(bitcoinRules("10"))
	rules.Chains[0].Limits[0].ConfirmedBy, _ = x509.MarshalPKIXPublicKey(privateKey("ledger").Public())
	x := newExchange(t, rules).raised()
	at := x.clock
	from := func(inputs string) fsm.SignTransfer { return confirmed(bitcoins(inputs, "1", shop), "w1", at) }
	x.signs(from("ab"))
	x.wait(2 * time.Hour)
	if late := x.history(from("bc")); late.Replaces != "tx1" {
		t.Errorf("the history would count both: %+v", late)
	}
	for _, inputs := range []string{"c", "a", "ac"} { // each could be mined with one of the two
		x.expect(from(inputs), fsm.CodeDenied, "signed already")
	}
	x.signs(from("bd"))
}

func TestAConfirmedTransferIsNoTransferFrom(t *testing.T) {
	rules := confirmedRules()
	rules.Chains[0].Limits[1].ConfirmedBy = rules.Chains[0].Limits[0].ConfirmedBy
	x := newExchange(t, rules)
	own := confirmed(dollars(0, "1", shop, fsm.NoAllowance), "w1", x.clock)
	foreign := taking(own, hot, cold)
	x.raised().expect(foreign, fsm.CodeDenied, "not a signature")
	if text := foreign.Transfer.ConfirmationText("c", "hot", 1); text != own.Transfer.ConfirmationText("c", "hot", 1)+"owner "+cold+"\n" {
		t.Errorf("ledgers build this text themselves:\n%s", text)
	}
	x.expect(taking(confirmed(foreign, "w1", x.clock), hot, haven), fsm.CodeDenied, "not a signature")
	x.signs(confirmed(foreign, "w1", x.clock))
}

func TestABatchHasAWithdrawalIDForEachCustomer(t *testing.T) {
	rules, disperse := confirmedRules(), address("disperse")
	rules.Chains[0].Batches = []string{disperse}
	x := atLevel3(t, rules)
	batch := func(nonce uint64, ids ...string) fsm.SignTransfer {
		c := batchOf(nonce, disperse)
		for _, id := range ids { // the ledger signs what it would for a transfer of its own
			single := confirmed(ether(0, "1", address(id)), id, x.clock)
			c.Transfer.Payments = append(c.Transfer.Payments, fsm.Payment{To: address(id), Amount: wei("1"), Withdrawal: id})
			c.Confirmations = append(c.Confirmations, single.Confirmation)
		}
		return c
	}
	x.expect(batch(0, "a", "a"), fsm.CodeInvalid, "two payments have the withdrawal id a")
	x.expect(changed(batch(0, "a", "b"), func(c *fsm.SignTransfer) { slices.Reverse(c.Confirmations) }), fsm.CodeDenied, "not a signature")
	unconfirmed := changed(batch(0, "a", "b"), func(c *fsm.SignTransfer) { c.Confirmations[1] = fsm.Confirmation{} })
	x.expect(unconfirmed, fsm.CodeDenied, "ETH to "+address("b")+" needs a withdrawal id")

	lost := x.loses(func(signs func(fsm.SignTransfer)) {
		for _, c := range []fsm.SignTransfer{batch(0, "a", "b"), batch(0, "b", "c")} {
			signs(changed(c, func(c *fsm.SignTransfer) { c.Consumes = []string{fsm.ConsumedNonce(1, hot, 0)} }))
		}
		x.expect(batch(1, "d", "a"), fsm.CodeDenied, "withdrawal a was signed already")
		x.expect(confirmed(ether(1, "1", address("c")), "c", x.clock), fsm.CodeDenied, "withdrawal c was signed already")
	})
	if !strings.Contains(lost[0].Detail, " for=b") {
		t.Errorf("the history has %s", lost[0].Detail)
	}
	x.countAgain(lost)
	x.wantSpent("2 0 0.001")
	x.expect(batch(1, "d", "a"), fsm.CodeDenied, "withdrawal a was signed already")
}
