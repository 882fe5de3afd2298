package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (x *exchange) raised() *exchange {
	x.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: x.levels(3)})
	return x
}

func depositRules() fsm.WalletRules {
	r := bitcoinRules("2")
	r.Chains[0].Limits = append(r.Chains[0].Limits, fsm.Limit{Asset: "BTC", To: []string{fsm.ToOwn}, PerPeriod: "50", ApprovalAfter: "45"})
	return r
}

func deposit(inputs, amount string) fsm.SignTransfer {
	return changed(bitcoins(inputs, amount, hot), func(c *fsm.SignTransfer) { c.Transfer.Payments[0].Own = true })
}

func toChange(inputs string) fsm.SignTransfer {
	return changed(bitcoins(inputs, "0", hot), func(c *fsm.SignTransfer) { c.Transfer = fsm.Transfer{Kind: fsm.KindCancellation} })
}

func TestAReplacementCountsWhatItPaysToOwnAddresses(t *testing.T) {
	x := newExchange(t, depositRules()).raised()
	x.signs(toChange("a"), toChange("c"))
	x.expect(deposit("ab", "1000"), fsm.CodeBudget, "to its own addresses")
	x.expect(deposit("a", "1000"), fsm.CodeBudget, "to its own addresses")
	x.signs(deposit("a", "30"))
	x.signs(deposit("a", "30"))
	x.expect(deposit("c", "30"), fsm.CodeBudget, "it has spent 30")

	x.signs(deposit("d", "15"))
	x.signs(deposit("d", "14.9")) // a sweep pays for its fee bump
	x.expect(deposit("c", "1"), fsm.CodeNeedsApproval, "above 45")
	x.signs(toChange("d"))
}

func TestWhatLevel2TookForACancellationIsNotAllowedAlready(t *testing.T) {
	x := newExchange(t, depositRules())
	x.signs(toChange("a"), deposit("a", "48"))
	x.raised().expect(deposit("ab", "48"), fsm.CodeNeedsApproval, "above 45")
}

func TestFeeLimitsSendAWayOutToTheApprovers(t *testing.T) {
	x := newExchange(t, withChain(func(c *fsm.ChainRules) { c.Fees.PerPeriod = "0.04" })).raised()
	x.signs(withFee(ether(0, "1", mallory), "0.02"), withFee(dollars(1, "1", shop, fsm.SetsAllowance), "0.02"))
	x.expect(transaction(2), fsm.CodeBudget, "in fees") // it cancels nothing
	x.expect(withFee(ether(0, "1", mallory), "0.022"), fsm.CodeDenied, "per transaction")
	x.expect(withFee(transaction(0), "0.041"), fsm.CodeDenied, "per transaction")

	cancel := withFee(transaction(0), "0.03")
	if seen := x.approves(cancel); !strings.Contains(seen, "fee at most: 0.03 ETH") {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.signs(cancel, cancel)
	x.expect(withFee(cancel, "0.031"), fsm.CodeNeedsApproval, "")

	revoke := dollars(2, "0", shop, fsm.SetsAllowance)
	x.approves(revoke)
	x.signs(revoke)
	x.wantSpent("1 1 0.051")
	x.expect(dollars(3, "0", shop, fsm.SetsAllowance), fsm.CodeNeedsApproval, "limit on fees")
}

func TestACancellationOutbidsEverySpendThatItReplaces(t *testing.T) {
	x := newExchange(t, depositRules()).raised()
	x.signs(changed(bitcoins("ab", "1", mallory), func(c *fsm.SignTransfer) { c.Fee = "100000" }), toChange("b"), toChange("a"))
	x.approves(changed(toChange("ab"), func(c *fsm.SignTransfer) { c.Fee = "110000" }))
}

func TestNoFullTableStopsAWayOut(t *testing.T) {
	for table, says := range map[string]string{"spends": "transactions", "withdrawals": "transactions", "allowances": "open allowances"} {
		x := newExchange(t, hotRules()).raised()
		x.signs(dollars(0, "1", shop, fsm.SetsAllowance))
		x.m.FillWalletTable("hot", table)
		x.m.FillRequestIDs()
		x.expect(dollars(1, "1", cold, fsm.SetsAllowance), fsm.CodeLimit, says)
		x.by(x.olga, fsm.CodeLimit, fsm.DecideRequest{ID: "another", Approve: true})
		revoke := dollars(1, "0", shop, fsm.SetsAllowance)
		if table != "allowances" {
			x.approves(revoke)
		}
		x.signs(revoke, transaction(0))
		x.must(ofHot(fsm.ActionCompromise))
		x.approves(ether(2, "1000", haven))
		x.signs(ether(2, "1000", haven))
	}
}

func TestATransferThatPassesClosesItsRequest(t *testing.T) {
	x := newExchange(t, hotRules()).raised()
	x.signs(ether(0, "5", cold))
	x.wait(23 * time.Hour)
	x.signs(ether(1, "4", shop))
	x.approves(ether(2, "4", shop))
	other := x.expect(ether(2, "3", shop), fsm.CodeNeedsApproval, "").Request
	x.signs(withFee(ether(1, "4", shop), "0.002")) // the approval is for a second payment
	x.wait(time.Hour)

	_, events := x.try(ether(2, "4", shop))
	if last := events[len(events)-1]; last.To != fsm.RequestOutdated || last.Reason != fsm.ReasonSuperseded {
		t.Errorf("%+v", events)
	}
	x.expect(ether(3, "4", shop), fsm.CodeNeedsApproval, "and has 0")
	x.expect(ether(3, "3", shop), fsm.CodeNeedsApproval, other)
}
