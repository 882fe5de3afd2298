package fsm_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// everyRule sets every field of the rules in the first entry of each list.
func everyRule() fsm.WalletRules {
	r := hotRules()
	r.Messages, r.Addresses = []string{"Log in"}, 10
	r.Approvers.Passkeys = 1
	c := &r.Chains[0]
	c.Native, c.MaxCalldata, c.Fees.DataPerByte, c.Safes = "ETH", 100, "0.000001", []string{cold}
	c.Limits[0].ConfirmedBy = []byte("ledger")
	r.DenyLists, r.StopAfterRefusals, r.ChangeAddresses, c.Batches = []string{"sanctions"}, 5, 5, []string{haven}
	r.Descriptor, c.CountedSafes = "wsh(…)", []string{cold}
	l := &c.Limits[0]
	l.ApprovalAbove, l.WithoutApproval, l.PerClient, l.PerDestination, l.AllowLists = "1", "2", "3", "4", []string{"customers"}
	c.Calls = []fsm.CallRule{{Contract: shop, Method: "0x01", Approval: true}}
	c.TypedData = []fsm.CallRule{{Contract: shop, Method: "Order", Approval: true}}
	return r
}

// ruleLeaves finds the values inside v by their paths. Of a list, it takes the first entry.
func ruleLeaves(into map[string]reflect.Value, path string, v reflect.Value) map[string]reflect.Value {
	switch {
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			ruleLeaves(into, path+"."+field.Name, value)
		}
	case v.Kind() == reflect.Slice && v.Len() > 0:
		ruleLeaves(into, path, v.Index(0))
	case v.Kind() == reflect.Pointer && !v.IsNil():
		ruleLeaves(into, path, v.Elem())
	default:
		into[path] = v
	}
	return into
}

func TestNoFieldOfTheRulesChangesUnnoticed(t *testing.T) {
	was := everyRule()
	for path := range ruleLeaves(map[string]reflect.Value{}, "", reflect.ValueOf(was)) {
		next := everyRule()
		switch v := ruleLeaves(map[string]reflect.Value{}, "", reflect.ValueOf(&next))[path]; {
		case v.IsZero():
			t.Errorf("everyRule must set %s", path)
			continue
		case v.CanInt():
			v.SetInt(v.Int() + 1)
		case v.CanUint():
			v.SetUint(v.Uint() + 1)
		case v.Kind() == reflect.String:
			v.SetString(v.String() + "1")
		default:
			v.SetZero()
		}
		if len(next.Difference(&was, fsm.Ethereum)) == 0 || len(was.Difference(&next, fsm.Ethereum)) == 0 {
			t.Errorf("Difference ignores %s", path)
		}
		if slices.Equal(fsm.Words(setRules(next)), fsm.Words(setRules(was))) {
			t.Errorf("the words for approvers leave out %s", path)
		}
		if next.WhyLooser(&was, fsm.Ethereum)+was.WhyLooser(&next, fsm.Ethereum) == "" {
			t.Errorf("WhyLooser ignores %s, so it can be changed in both directions without the approvers", path)
		}
	}
}

func TestTheDifferenceOfRulesHasEveryChangeAndNothingElse(t *testing.T) {
	was, next := everyRule(), everyRule()
	was.Chains[0].Limits = append(was.Chains[0].Limits, fsm.Limit{Asset: "ETH", To: []string{shop}, PerPeriod: "1"})
	next.Period, next.Rescue, next.Approvers.Count, next.Messages = time.Hour, mallory, 1, []string{"Log in", "a\nb"}
	c := &next.Chains[0]
	c.Tokens[0].Contract, c.Calls[0].Approval, c.Limits[0].ConfirmedBy, c.Limits[1].To = mallory, false, nil, []string{mallory, shop}
	slices.Reverse(c.Limits)
	next.Chains = slices.Insert(next.Chains, 0, fsm.ChainRules{ChainID: 10, Fees: fsm.FeeRules{PerPeriod: "9"}})

	got := strings.NewReplacer(mallory, "MALLORY", haven, "HAVEN", usdc, "USDC", cold, "COLD", shop, "SHOP").
		Replace(strings.Join(next.Difference(&was, fsm.Ethereum), "\n"))
	const want = `period changes from 24h0m0s to 1h0m0s
approvers.count changes from 2 to 1
rescue changes from "HAVEN" to "MALLORY"
chains adds {chain_id: 10, fees: {per_period: "9"}}
chains[chain 1].tokens[USDC].contract changes from "USDC" to "MALLORY"
chains[chain 1].limits[USDC to COLD and 1 more].to adds "MALLORY"
chains[chain 1].limits[USDC to COLD and 1 more].to removes "COLD"
chains[chain 1].limits[ETH to any].confirmed_by changes from bGVkZ2Vy to unset
chains[chain 1].limits removes {asset: "ETH", to: ["SHOP"], per_period: "1"}
chains[chain 1].calls[0x01 on SHOP].approval changes from true to false
messages adds "a\nb"
on chain 1, ETH to SHOP falls under the limit {asset: "ETH", to: ["any"], per_transaction: "5", per_period: "20", approval_after: "10", ` +
		`approval_above: "1", without_approval: "2", per_client: "3", per_destination: "4", allow_lists: ["customers"]}`
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
	if same := was.Difference(&was, fsm.Ethereum); len(same) != 0 {
		t.Errorf("equal rules differ: %q", same)
	}
}

func TestOtherRulesOutdateARequest(t *testing.T) {
	x := newExchange(t, withLimit(func(l *fsm.Limit) { l.ApprovalAfter = "0" }))
	transfer, rules := x.expect(ether(0, "1", shop), fsm.CodeNeedsApproval, "").Request, x.asks(setRules(hotRules()))
	outdated := func(id string, want bool) {
		t.Helper()
		r := x.m.State().Approvals().Request(id)
		if c, _ := fsm.DecodeCommand(r.Command); (x.m.State().Wallets().WhyOutdated(r, c) != "") != want {
			t.Errorf("%T is outdated: %t", c, !want)
		}
	}
	outdated(rules, false)
	tighter := withLimit(func(l *fsm.Limit) { l.ApprovalAfter, l.PerPeriod = "0", "5" })
	x.must(setRules(tighter))
	outdated(rules, true)
	outdated(transfer, false)
	tighter.Approvers.Count = 3
	x.must(setRules(tighter))
	outdated(transfer, true)
	x.expect(ether(0, "1", shop), fsm.CodeConflict, "has changed")
}

func TestShortDestinationsNeedLevel3(t *testing.T) {
	const anchor = "bc1pfeessrawgf"
	rescue := changed(hotRules(), func(r *fsm.WalletRules) { r.Rescue = anchor })
	listed := withLimit(func(l *fsm.Limit) { l.To = []string{anchor} })
	x, pay := newExchange(t, hotRules()), ether(0, "1", anchor)
	created := walletKey("other", fsm.Ethereum, rescue)
	for _, c := range []fsm.Command{pay, fsm.SignRescue(pay), setRules(rescue), setRules(listed), created, fsm.ImportKey{Key: created}} {
		if r := x.m.State().Admits(c); !strings.Contains(r.Message, "needs feature level 3") {
			t.Errorf("a node would propose %T: %+v", c, r)
		}
		x.turnsDown(c, fsm.CodeInvalid, "") // as release 0.3 does
	}
	x.raiseTo(3)
	x.must(created)
	x.must(setRules(listed))
	x.signs(pay)
	x.reload()
	x.wantSpent("1 0 0.001")
	x.expect(ether(1, "1", anchor[1:]), fsm.CodeInvalid, "malformed")
}
