package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestTheFamiliesOfAReleasedLevelAreFrozen(t *testing.T) {
	if got := fsm.Families(2); !slices.Equal(got, []fsm.Family{fsm.Ethereum, fsm.Bitcoin}) {
		t.Errorf("feature level 2 has %v: a new family needs the open level", got)
	}
}

func TestAFamilyWithoutANonceCountsEveryOtherTransactionAgain(t *testing.T) {
	plain := fsm.AddPlainFamily(t)
	rules := hotRules()
	rules.Chains = []fsm.ChainRules{{
		Fees:   fsm.FeeRules{PerTransaction: "0.5", PerPeriod: "10"},
		Limits: []fsm.Limit{{Asset: "PLN", To: []string{fsm.ToAny}, PerPeriod: "6", ApprovalAfter: "2"}},
	}}
	refuses := func(x *exchange, c fsm.CreateKey, says string) {
		t.Helper()
		if r, _ := x.apply(c); r.Code != fsm.CodeInvalid || !strings.Contains(r.Message, says) {
			t.Errorf("%s: %s; want %s", r.Code, r.Message, says)
		}
	}
	x, create := newExchange(t, hotRules()), walletKey("plain", plain, rules)
	refuses(x, create, `a wallet is for ethereum or bitcoin, not for "plain"`)
	x.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: x.levels(3)})
	refuses(x, create, "Ed25519 key")
	create.Algorithm = "ed25519"
	refuses(x, changed(create, func(c *fsm.CreateKey) { c.Wallet = walletKey("plain", plain, hotRules()).Wallet }),
		"the rules of a Plain wallet have only fees, limits and tokens, and no chain_id")
	x.must(create)

	pay := func(bytes, withdrawal string) fsm.SignTransfer {
		transfer := fsm.Transfer{Kind: fsm.KindTransfer, Payments: []fsm.Payment{{To: shop, Amount: "200"}}, Withdrawal: withdrawal}
		return fsm.SignTransfer{Name: "plain", Transfer: transfer, Consumes: []string{bytes}, Fee: "1", Size: 100}
	}
	x.signs(pay("a", "w1"), pay("a", "w1"))
	x.expect(pay("b", "w1"), fsm.CodeDenied, "the chain could execute both")
	for _, bytes := range []string{"b", "c"} { // the transfer is the same, and each signature needs its own approval
		seen := x.approves(pay(bytes, ""))
		for _, want := range []string{"chain: plain", "pays: 2 PLN to " + shop, "fee at most: 0.5 PLN"} {
			if !strings.Contains(seen, want) {
				t.Errorf("no %q in\n%s", want, seen)
			}
		}
		x.signs(pay(bytes, ""))
	}
	x.expect(pay("d", ""), fsm.CodeBudget, "it has spent 6 of its limit of 6")
}
