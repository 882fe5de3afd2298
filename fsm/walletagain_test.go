package fsm_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// loses signs transactions after a backup, and returns their events. The exchange is then in the backup's state again.
func (x *exchange) loses(sign func(signs func(fsm.SignTransfer))) (lost []fsm.Event) {
	x.t.Helper()
	saved := snapshot(x.t, x.m.State())
	sign(func(c fsm.SignTransfer) {
		r, events := x.try(c)
		if r.Code != fsm.CodeOK {
			x.t.Fatal(r.Message)
		}
		lost = append(lost, events...)
	})
	x.m = restored(x.t, saved)
	return lost
}

func (x *exchange) countAgain(lost []fsm.Event) ([]fsm.Recounted, []fsm.Event) {
	counted, events := x.m.RecountSignatures(x.index+1, x.clock, x.m.State(), lost)
	x.index = max(x.index, x.m.Publish().Applied())
	x.reload()
	return counted, events
}

// withdrawing is a payment with a withdrawal id, which consumes what a real one does.
func withdrawing(nonce uint64, amount, id string) fsm.SignTransfer {
	c := ether(nonce, amount, shop)
	c.Consumes, c.Transfer.Withdrawal = []string{fsm.ConsumedNonce(1, hot, nonce)}, id
	return c
}

func TestARestoreCountsWhatWalletsSigned(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "1", shop))
	first := x.clock
	lost := x.loses(func(signs func(fsm.SignTransfer)) {
		signs(withFee(ether(0, "2", cold), "0.002")) // it replaces a transaction that the backup has
		x.wait(time.Hour)
		signs(withdrawing(1, "5", "w1"))
		signs(withFee(withdrawing(1, "5", "w1"), "0.003"))
		signs(dollars(2, "10.5", shop, fsm.SetsAllowance))
	})
	x.wait(time.Hour)
	saved := snapshot(t, x.m.State())
	counted, events := x.countAgain(lost)
	if diff := cmp.Diff([]fsm.Recounted{{Wallet: "hot", Signatures: 4}}, counted); diff != "" || len(events) != 4 {
		t.Fatalf("%d events\n%s", len(events), diff)
	}
	x.wantSpent("7 10.5 0.006")
	if got := events[1].SignedAt(); got != lost[1].Time || len(x.m.State().Wallets().Allowances("hot")) != 1 {
		t.Errorf("the history has %+v", got)
	}
	x.expect(withdrawing(3, "5", "w1"), fsm.CodeDenied, "was signed already")
	x.signs(withFee(withdrawing(1, "5", "w1"), "0.004"))
	x.wantSpent("7 10.5 0.007")

	// A second restore from the same backup has the logs of both epochs. Signatures keep their first time.
	x.m, x.clock = restored(t, saved), first.Add(aDay+time.Minute)
	if counted, _ := x.countAgain(append(events, lost...)); counted[0].Signatures != 4 {
		t.Errorf("%+v", counted)
	}
	x.wantSpent("5 10.5 0.004")
}

func TestARestoreCountsAgainstTheRestoredRules(t *testing.T) {
	x := newExchange(t, withChain(func(c *fsm.ChainRules) {
		c.Limits = append(c.Limits, fsm.Limit{Asset: "ETH", To: []string{fsm.ToOwn}, PerPeriod: "50"})
	}))
	x.raiseTo(3)
	lost := x.loses(func(signs func(fsm.SignTransfer)) {
		signs(transaction(0, fsm.Payment{To: cold, Amount: wei("3"), Own: true}, fsm.Payment{To: shop, Amount: wei("1")}))
		signs(dollars(1, "7", shop, fsm.NoAllowance))
	})
	x.must(setRules(withChain(func(c *fsm.ChainRules) {
		c.Limits = []fsm.Limit{c.Limits[0], {Asset: "ETH", To: []string{fsm.ToOwn}, PerPeriod: "50"}}
	})))
	other := lost[0]
	other.SubjectID = uuid("an earlier wallet")
	counted, _ := x.countAgain(append(lost, other))
	if diff := cmp.Diff([]fsm.Recounted{{Wallet: "hot", Signatures: 2, Unlisted: 1}}, counted); diff != "" {
		t.Error(diff)
	}
	x.wantSpent("1 3 0.002")
}
