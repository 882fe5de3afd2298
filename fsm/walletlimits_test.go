package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// atLevel3 is an exchange whose wallet has rules that need that level.
func atLevel3(t *testing.T, rules fsm.WalletRules) *exchange {
	x := newExchange(t, changed(rules, func(r *fsm.WalletRules) {
		*r = fsm.WalletRules{Period: r.Period, Approvers: r.Approvers, Addresses: r.Addresses, Chains: []fsm.ChainRules{{
			ChainID: r.Chains[0].ChainID, Fees: r.Chains[0].Fees,
		}}}
	})).raised()
	x.approved(setRules(rules), x.olga, x.omar)
	return x
}

func (x *exchange) wantFreeOfApprovers(want fsm.Decimal) {
	x.t.Helper()
	s := x.m.State().At(x.clock)
	if got := s.Wallets().Uses(s.Wallets().Of("hot"))[0].WithoutApproval; got != want {
		x.t.Fatalf("%s is left without approvers, want %s", got, want)
	}
}

func TestSmallWithdrawalsFlowWhileLargeOnesWait(t *testing.T) {
	x := atLevel3(t, withLimit(func(l *fsm.Limit) { l.ApprovalAfter, l.ApprovalAbove, l.WithoutApproval = "", "2", "3" }))
	x.expect(ether(0, "2.5", shop), fsm.CodeNeedsApproval, "more than 2 ETH in one transaction")
	x.approves(ether(0, "5", shop))
	x.signs(ether(0, "5", shop), withFee(ether(0, "5", shop), "0.002"), ether(1, "2", shop))
	x.reload()
	x.wantFreeOfApprovers("1")
	x.signs(ether(2, "1", cold), withFee(ether(2, "1", cold), "0.002"))
	x.expect(ether(3, "0.01", cold), fsm.CodeNeedsApproval, "without approvers would be above 3 ETH")
	x.wantSpent("8 0 0.005")

	x.expect(ether(0, "1", mallory), fsm.CodeNeedsApproval, "") // the approved spend is no room for another transfer
	x.wait(aDay)
	x.wantFreeOfApprovers("3")
}

func TestLimitsForEachClientAndDestination(t *testing.T) {
	x := newExchange(t, withoutApproval()).raised()
	first, second := x.app, x.hire(fsm.RoleUser, "app2", "b5")
	x.signs(ether(0, "3", shop))
	x.must(setRules(withLimit(func(l *fsm.Limit) { l.ApprovalAfter, l.PerClient, l.PerDestination = "", "5", "4" })))
	x.expect(ether(1, "2", shop), fsm.CodeBudget, "to "+shop+" now: it has spent 3 of its limit of 4")
	x.expect(ether(1, "3", cold), fsm.CodeBudget, "for app now: it has spent 3 of its limit of 5")
	for amount, routine := range map[string]bool{"2": true, "3": false} {
		if a := x.m.State().Wallets().Assess(new(ether(1, amount, shop)), fsm.OpSignTransfer, x.app.id); a.Routine != routine {
			t.Errorf("%s: routine is %t", a.Result.Message, a.Routine)
		}
	}

	x.app = second
	x.signs(withFee(ether(0, "3", shop), "0.002"), ether(1, "4", cold))
	x.expect(transaction(2, fsm.Payment{To: shop, Amount: wei("0.6")}, fsm.Payment{To: shop, Amount: wei("0.6")}), fsm.CodeBudget, "")
	x.reload()
	x.app = first
	x.expect(ether(2, "3", haven), fsm.CodeBudget, "for app now") // the other client's fee bump has freed nothing
	x.signs(ether(2, "2", haven))
	x.wait(aDay)
	x.signs(ether(3, "4", shop))

	alone := withLimit(func(l *fsm.Limit) { *l = fsm.Limit{Asset: "ETH", To: l.To, PerDestination: "1", ApprovalAbove: "1"} })
	x.turnsDown(setRules(alone), fsm.CodeInvalid, "also needs per_period")
}

func refusal(what string) fsm.CountRefusal {
	return fsm.CountRefusal{Name: "hot", Hash: [32]byte(digest(what))}
}

func TestRefusalsStopAWalletButNotItsWaysOut(t *testing.T) {
	x := newExchange(t, hotRules()).raised()
	counts := func(c fsm.CountRefusal) bool { return x.m.State().At(x.clock).Wallets().Counts(c) }
	if counts(refusal("a")) {
		t.Error("a node would write refusals for a wallet without the rule")
	}
	x.must(setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.StopAfterRefusals = 2 })))
	x.must(refusal("old"))
	x.wait(aDay)
	x.must(refusal("a"))
	x.must(refusal("a"))
	x.signs(ether(0, "1", shop))
	x.must(refusal("b"))
	x.reload()
	if counts(refusal("c")) {
		t.Error("a node would write refusals for a stopped wallet")
	}
	x.expect(ether(1, "1", shop), fsm.CodeState, "is stopped")
	x.approves(transaction(0))
	x.signs(transaction(0))

	x.approved(fsm.ReleaseWallet{Name: "hot"}, x.olga, x.omar)
	x.must(refusal("a"))
	x.signs(ether(1, "1", shop))
	x.must(refusal("b"))
	x.must(ofHot(fsm.ActionDeactivate))
	x.approves(ether(2, "100", haven))
	x.signs(ether(2, "100", haven))
}

func permitOf(n int, expires fsm.Time) fsm.SignTransfer {
	c := dollars(0, "0.000001", shop, fsm.AddsAllowance)
	c.Transfer.From, c.Consumes, c.Nonce, c.Fee, c.Size, c.Expires = address(fmt.Sprint(n)), []string{fmt.Sprint("p", n)}, nil, "", 0, expires
	return c
}

// taking is a transferFrom by an address of the wallet.
func taking(c fsm.SignTransfer, sender, owner string) fsm.SignTransfer {
	c.Transfer.From, c.Transfer.Details = sender, []string{fsm.TakenFrom + owner}
	return c
}

func TestLapsedAllowancesMakeRoom(t *testing.T) {
	x := newExchange(t, hotRules()).raised()
	x.signs(permitOf(0, x.clock.Add(time.Hour)), permitOf(1, x.clock.Add(time.Hour)))
	x.signs(changed(permitOf(1, 0), func(c *fsm.SignTransfer) { c.Consumes = []string{"endless"} }))
	x.signs(changed(permitOf(2, 0), func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Amount = "5" }))
	for n := 3; n < fsm.MaxAllowances; n++ {
		if r, _ := x.applyEntry(fsm.Entry{Command: permitOf(n, 0), Actor: x.app.id}); r.Code != fsm.CodeOK {
			t.Fatal(r.Message)
		}
	}
	next := fsm.MaxAllowances
	hasRoomForOne := func() {
		t.Helper()
		x.signs(permitOf(next, 0))
		next++
		x.expect(permitOf(next, 0), fsm.CodeLimit, "open allowances")
	}
	x.expect(permitOf(next, 0), fsm.CodeLimit, "open allowances")
	x.wait(2 * time.Hour)
	hasRoomForOne()
	for nonce, owner := range []string{"2", "3"} { // a part of the first, and all of the second
		sweep := dollars(uint64(nonce), "0.000001", cold, fsm.NoAllowance)
		x.signs(taking(sweep, mallory, address(owner)))
		x.expect(permitOf(next, 0), fsm.CodeLimit, "open allowances")
		x.signs(taking(sweep, shop, address(owner)))
		x.reload()
		hasRoomForOne()
	}
	if n := len(x.m.State().Wallets().Allowances("hot")); n != fsm.MaxAllowances {
		t.Errorf("%d allowances are kept", n)
	}
}

func batchOf(nonce uint64, contract string, payments ...fsm.Payment) fsm.SignTransfer {
	c := transaction(nonce, payments...)
	c.Transfer.Kind, c.Transfer.Contract, c.Transfer.Method = fsm.KindBatch, contract, "0xe63d38ed"
	return c
}

func TestABatchCountsEachRecipient(t *testing.T) {
	disperse := address("disperse")
	rules := withChain(func(c *fsm.ChainRules) { c.Batches = []string{disperse} })
	x := atLevel3(t, rules)
	usd := func(to, amount string) fsm.Payment {
		return fsm.Payment{Token: usdc, To: to, Amount: inUnits(amount, 6)}
	}
	x.signs(dollars(0, "1000000", disperse, fsm.SetsAllowance), batchOf(1, disperse, usd(shop, "600"), usd(cold, "300")))
	x.wantSpent("0 900 0.002")
	x.expect(batchOf(2, disperse, usd(shop, "1"), usd(mallory, "1")), fsm.CodeDenied, "no limit allows USDC to "+mallory)
	x.expect(batchOf(2, disperse, usd(shop, "60"), usd(cold, "60")), fsm.CodeBudget, "")
	x.expect(batchOf(2, mallory, usd(shop, "1")), fsm.CodeDenied, "batches does not list")
	x.expect(dollars(2, "1", disperse, fsm.NoAllowance), fsm.CodeDenied, "no limit allows")

	rules.Chains[0].Calls = []fsm.CallRule{{Contract: disperse, Method: "0x51ba162c"}}
	if err := rules.Check(fsm.Account{Chain: fsm.Ethereum}); !strings.Contains(fmt.Sprint(err), "uncounted") {
		t.Errorf("a call of a batch contract: %v", err)
	}
}

func TestTheReleaseOfAStoppedWalletNamesItsRefusals(t *testing.T) {
	x := atLevel3(t, changed(hotRules(), func(r *fsm.WalletRules) { r.StopAfterRefusals = 2 }))
	for i, to := range []string{mallory, haven} {
		c := dollars(0, "1", to, fsm.NoAllowance)
		if got := x.m.State().Wallets().Of("hot").Refusals(x.clock); got != i {
			t.Errorf("%d refusals count, want %d", got, i)
		}
		x.by(x.app, fsm.CodeOK, fsm.NewCountRefusal("hot", c.Transfer.Hash(), x.expect(c, fsm.CodeDenied, "").Message))
	}
	id := x.asks(fsm.ReleaseWallet{Name: "hot"})
	why := x.m.State().Approvals().Request(id).Why
	if !strings.Contains(why, "app was told: no limit allows USDC to "+mallory) || !strings.Contains(why, haven) {
		t.Errorf("approvers read: %s", why)
	}
}
