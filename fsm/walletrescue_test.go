package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

var withdrawAll = fsm.RescueCall{ChainID: 1, Contract: cold, Data: []byte{0x2e, 0x1a, 0x7d, 0x4d, 7}}

func rescuePlan(change func(*fsm.RescuePlan)) fsm.SetRescue {
	p := fsm.RescuePlan{
		By: "app", To: haven, For: time.Hour, Addresses: 100, Budgets: []fsm.RescueBudget{{ChainID: 1, Amount: "0.1"}},
		Calls: []fsm.RescueCall{withdrawAll},
	}
	change(&p)
	return fsm.SetRescue{Name: "hot", Plan: &p}
}

func hdRules(addresses uint32) fsm.WalletRules {
	return changed(hotRules(), func(r *fsm.WalletRules) { r.Addresses = addresses })
}

// rescuing is a compromised HD wallet whose range was lowered from 100 to 10, with an open rescue.
func rescuing(t *testing.T) *exchange {
	x := newExchange(t, hdRules(100)).raised()
	x.must(setRules(hdRules(10)))
	x.must(ofHot(fsm.ActionCompromise))
	x.approved(rescuePlan(func(*fsm.RescuePlan) {}), x.olga, x.omar)
	return x
}

func (x *exchange) wantRescueSpent(want fsm.Decimal) {
	x.t.Helper()
	if got := x.m.State().Wallets().Of("hot").RescueSpent(0); got != want {
		x.t.Fatalf("the rescue has spent %s, want %s", got, want)
	}
}

func callOf(nonce uint64, call fsm.RescueCall, payments ...fsm.Payment) fsm.SignTransfer {
	c := transaction(nonce, payments...)
	c.Transfer.Kind, c.Transfer.Contract, c.Transfer.Data = fsm.KindCall, call.Contract, call.Data
	return c
}

func toOwn(c fsm.SignTransfer) fsm.SignTransfer {
	c.Transfer.Payments[0].Own = true
	return c
}

func TestOneApprovalOpensARescue(t *testing.T) {
	x := rescuing(t)
	if widest := x.m.State().Wallets().Of("hot").Widest; widest != 100 {
		t.Errorf("the widest range was %d", widest)
	}
	at := func(index uint32) fsm.SignTransfer {
		return changed(ether(4, "1", haven), func(c *fsm.SignTransfer) { c.Address = index })
	}
	airdrop := transaction(2, fsm.Payment{Token: address("airdrop"), To: haven, Amount: "7"})
	x.signs(ether(0, "1000", haven), dollars(1, "5000", haven, fsm.NoAllowance), airdrop, callOf(3, withdrawAll), at(99))
	x.signs(dollars(5, "0", shop, fsm.SetsAllowance), toOwn(ether(6, "0.05", shop)))
	x.wantRescueSpent("0.057")
	x.reload()
	x.signs(withFee(ether(0, "1000", haven), "0.03"), withFee(ether(0, "999", haven), "0.031"), transaction(0), ether(0, "1000", haven))
	x.wantRescueSpent("0.087")

	x.expect(at(100), fsm.CodeDenied, "outside its range of 100")
	x.expect(ether(7, "1", mallory), fsm.CodeState, "only transfers")
	x.expect(callOf(7, fsm.RescueCall{Contract: cold, Data: []byte{0x2e, 0x1a, 0x7d, 0x4d, 8}}), fsm.CodeState, "only transfers")
	x.expect(callOf(7, fsm.RescueCall{Contract: shop, Data: withdrawAll.Data}), fsm.CodeState, "only transfers")
	x.expect(callOf(7, withdrawAll, fsm.Payment{To: cold, Amount: "1"}), fsm.CodeState, "only transfers")
	x.expect(toOwn(dollars(7, "1", shop, fsm.NoAllowance)), fsm.CodeNeedsApproval, "covers neither")
	x.expect(transaction(7, fsm.Payment{Token: cold, To: mallory, Allowance: fsm.SetsAllowance}), fsm.CodeNeedsApproval, "covers neither")
	x.expect(changed(ether(7, "1", haven), func(c *fsm.SignTransfer) { c.Transfer.ChainID = 10 }), fsm.CodeNeedsApproval, "no budget")
	x.expect(toOwn(ether(7, "0.013", shop)), fsm.CodeNeedsApproval, "has spent 0.087 of its budget of 0.1")
	x.by(x.otto, fsm.CodeNeedsApproval, fsm.SignRescue(ether(7, "1", haven)))
	x.by(x.otto, fsm.CodeNeedsApproval, fsm.SignRescue(withFee(ether(0, "1000", haven), "0.002")))

	dear := withFee(ether(7, "1", haven), "0.5") // beyond the budget, a transfer has its own approval
	x.approves(dear)
	x.signs(dear, dear)
	x.wantRescueSpent("0.087")
}

func TestARescueBoundsItsOwnTransfersAtOneNonce(t *testing.T) {
	x := newExchange(t, hdRules(100)).raised()
	for i := range 64 {
		x.signs(changed(transaction(0), func(c *fsm.SignTransfer) { c.Transfer.Withdrawal = fmt.Sprint(i) }))
	}
	x.must(ofHot(fsm.ActionCompromise))
	x.approved(rescuePlan(func(*fsm.RescuePlan) {}), x.olga, x.omar)
	for i := range 32 {
		x.signs(ether(0, fmt.Sprint(i+1), haven))
	}
	x.expect(ether(0, "100", haven), fsm.CodeNeedsApproval, "too many")
}

func TestWhatClosesARescue(t *testing.T) {
	for name, closes := range map[string]func(*exchange){
		"its time": func(x *exchange) { x.wait(time.Hour) },
		"a command": func(x *exchange) {
			if r := x.must(fsm.SetRescue{Name: "hot"}); r.Barrier != r.Index || x.m.State().Wallets().Of("hot").Revision != r.Index {
				t.Errorf("closing is no restriction: %+v", r)
			}
		},
		"other approvers": func(x *exchange) {
			x.must(setRules(changed(hdRules(10), func(r *fsm.WalletRules) { r.Approvers.Count = 3 })))
		},
		"another address": func(x *exchange) {
			x.approved(setRules(changed(hdRules(10), func(r *fsm.WalletRules) { r.Rescue = cold })), x.olga, x.omar)
		},
		"a new epoch": func(x *exchange) {
			x.beginEpoch()
			x.turnsDown(rescuePlan(func(*fsm.RescuePlan) {}), fsm.CodeState, "is held")
			x.approved(fsm.ReleaseWallet{Name: "hot"}, x.olga, x.omar)
		},
	} {
		t.Run(name, func(t *testing.T) {
			x := rescuing(t)
			x.signs(transaction(0))
			closes(x)
			x.expect(transaction(0), fsm.CodeNeedsApproval, "")
			x.expect(callOf(1, withdrawAll), fsm.CodeState, "only transfers")
			x.expect(changed(transaction(1), func(c *fsm.SignTransfer) { c.Address = 10 }), fsm.CodeDenied, "outside its range of 10 ")
			x.turnsDown(fsm.SetRescue{Name: "hot"}, fsm.CodeConflict, "no open rescue")
		})
	}
}

func TestApproversSeeThePlanOfARescue(t *testing.T) {
	x, whole := newExchange(t, hdRules(10)), rescuePlan(func(*fsm.RescuePlan) {})
	x.turnsDown(whole, fsm.CodeUnsupported, "feature level 3")
	x.raised().turnsDown(whole, fsm.CodeState, "is active")
	x.must(ofHot(fsm.ActionDeactivate))
	want := strings.Join([]string{
		"name: hot", "pays: any amount of any asset to " + haven,
		"signed by: app", "open for: 1h0m0s", "addresses: the first 100",
		"fees and top-ups at most: 0.1 of the chain's own coin on chain 1", "calls: " + cold + " on chain 1 with 0x2e1a7d4d07",
	}, "\n")
	if seen := x.words(x.asks(whole)); seen != want {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.turnsDown(rescuePlan(func(p *fsm.RescuePlan) { p.To = mallory }), fsm.CodeConflict, "the rescue address")
	if r, _ := x.apply(rescuePlan(func(p *fsm.RescuePlan) { p.By = "nobody" })); r.Request != "" || !strings.Contains(r.Message, "nobody") {
		t.Errorf("an unknown identity: %s", r.Message)
	}
	for says, change := range map[string]func(*fsm.RescuePlan){
		"the one identity":   func(p *fsm.RescuePlan) { p.By = "@treasury" },
		"and 7 days":         func(p *fsm.RescuePlan) { p.For = 8 * aDay },
		"range of addresses": func(p *fsm.RescuePlan) { p.Addresses = 0 },
		"needs a budget":     func(p *fsm.RescuePlan) { p.Budgets = nil },
		"its chain id":       func(p *fsm.RescuePlan) { p.Budgets[0].ChainID = 0 },
		"exactly one budget": func(p *fsm.RescuePlan) { p.Budgets = append(p.Budgets, p.Budgets[0]) },
		"not an amount":      func(p *fsm.RescuePlan) { p.Budgets[0].Amount = "-1" },
		"bytes of data":      func(p *fsm.RescuePlan) { p.Calls[0].Data = nil },
		"approve cannot":     func(p *fsm.RescuePlan) { p.Calls[0].Data = []byte{0x09, 0x5e, 0xa7, 0xb3} },
		"without a budget":   func(p *fsm.RescuePlan) { p.Calls[0].ChainID = 10 },
	} {
		x.turnsDown(rescuePlan(change), fsm.CodeInvalid, says)
	}
}

func TestARescueOfAChainWithInputs(t *testing.T) {
	x := newExchange(t, changed(bitcoinRules("1"), func(r *fsm.WalletRules) { r.Rescue = haven })).raised()
	x.must(ofHot(fsm.ActionCompromise))
	plan := rescuePlan(func(p *fsm.RescuePlan) { p.Addresses = 0 })
	x.turnsDown(plan, fsm.CodeInvalid, "no chain ids")
	plan.Plan.Budgets = []fsm.RescueBudget{{Amount: "0.00002"}}
	x.turnsDown(plan, fsm.CodeInvalid, "makes no calls")
	plan.Plan.Calls = nil
	x.approved(plan, x.olga, x.omar)
	x.signs(bitcoins("ab", "100", haven), bitcoins("bc", "200", haven), bitcoins("d", "300", haven))
	x.expect(bitcoins("c", "1", haven), fsm.CodeNeedsApproval, "budget") // it can be mined with the first one
}
