package fsm_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (x *exchange) assessment(c fsm.SignTransfer) fsm.Assessment {
	s := x.m.State().At(x.clock)
	return s.Wallets().AssessBeforeProposal(&c, s.KeyRecord(c.Name).SigningAction(), x.app.id)
}

func TestFinalRefusalsComeBeforeTemporaryOnes(t *testing.T) {
	const already, later, never = fsm.RefusedSignedAlready, fsm.RefusedLater, fsm.RefusedNever
	suspend := func(x *exchange) { x.must(ofHot(fsm.ActionSuspend)) }
	stop := func(x *exchange) { x.by(x.app, fsm.CodeOK, fsm.NewCountRefusal("hot", [32]byte{1}, "no")) }
	revoke := func(x *exchange) { x.must(ofHot(fsm.ActionCompromise)) }
	duplicate, forbidden := withdrawing(1, "3", "w1"), withdrawing(1, "6", "w2")
	batch := transaction(1, fsm.Payment{To: cold, Amount: "1", Withdrawal: "w2"}, fsm.Payment{To: shop, Amount: wei("3"), Withdrawal: "w1"})
	for name, test := range map[string]struct {
		first func(*exchange)
		ask   fsm.SignTransfer
		class fsm.RefusalClass
		code  fsm.Code
		says  string
	}{
		"a duplicate above the limit": {ask: duplicate, class: already, code: fsm.CodeDenied, says: "w1 was signed already"},
		"a duplicate in a batch":      {ask: batch, class: already, code: fsm.CodeDenied, says: "w1 was signed already"},
		"a duplicate with a high fee": {ask: withFee(duplicate, "1"), class: already, code: fsm.CodeDenied},
		"a duplicate, suspended":      {first: suspend, ask: duplicate, class: already, code: fsm.CodeDenied},
		"a duplicate, stopped":        {first: stop, ask: duplicate, class: already, code: fsm.CodeDenied},
		"a duplicate, revoked":        {first: revoke, ask: duplicate, class: already, code: fsm.CodeDenied},
		"a duplicate, held":           {first: (*exchange).beginEpoch, ask: duplicate, class: already, code: fsm.CodeDenied},
		"the id for other payments":   {ask: withdrawing(1, "2", "w1"), class: never, code: fsm.CodeDenied, says: "other payments"},
		"a full limit":                {ask: withdrawing(1, "3", "w2"), class: later, code: fsm.CodeBudget},
		"more than the whole limit":   {ask: withdrawing(1, "5", "w2"), class: never, code: fsm.CodeBudget, says: "amount alone"},
		"a repeat, suspended":         {first: suspend, ask: withdrawing(0, "3", "w1"), class: later, code: fsm.CodeState},
		"forbidden":                   {ask: forbidden, class: never, code: fsm.CodeDenied},
		"forbidden, stopped":          {first: stop, ask: forbidden, class: never, code: fsm.CodeState, says: "per transaction; also"},
		"forbidden, held":             {first: (*exchange).beginEpoch, ask: forbidden, class: later, code: fsm.CodeState},
		"revoked":                     {first: revoke, ask: ether(1, "1", shop), class: never, code: fsm.CodeState},
		"malformed":                   {ask: withdrawing(1, "1", "a b"), class: never, code: fsm.CodeInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			x, rules := hiring(t).raised(), withLimit(func(l *fsm.Limit) { l.PerPeriod, l.ApprovalAfter = "4", "" })
			rules.StopAfterRefusals = 1
			x.must(walletKey("hot", fsm.Ethereum, rules))
			if x.signs(withdrawing(0, "3", "w1")); test.first != nil {
				test.first(x)
			}
			a := x.assessment(test.ask)
			if a.Refusal != test.class || a.Result.Code != test.code || !strings.Contains(a.Result.Message, test.says) {
				t.Errorf("%s, %s: %s", a.Refusal, a.Result.Code, a.Result.Message)
			}
			if a.Routine != (test.class == already) {
				t.Errorf("routine is %t", a.Routine)
			}
		})
	}
}

func TestApplyStillNamesTheLimitBeforeADuplicate(t *testing.T) {
	x := newExchange(t, withLimit(func(l *fsm.Limit) { l.PerPeriod, l.ApprovalAfter = "5", "" }))
	x.signs(withdrawing(0, "3", "w1"))
	x.expect(withdrawing(1, "3", "w1"), fsm.CodeBudget, "it has spent 3")
	if a := x.assessment(withdrawing(1, "3", "w1")); a.Refusal != fsm.RefusedSignedAlready {
		t.Errorf("at feature level 2, the node says %s", a.Refusal)
	}
}

func TestOnlyAnotherTransferCompetesForANonce(t *testing.T) {
	x := newExchange(t, withoutApproval())
	x.signs(ether(0, "1", shop))
	for name, c := range map[string]fsm.SignTransfer{
		"a fee bump": withFee(ether(0, "1", shop), "0.002"), "a cancellation": transaction(0), "the next nonce": ether(1, "2", shop),
	} {
		if other := x.assessment(c).CompetingTransaction(); other != "" {
			t.Errorf("%s competes with %s", name, other)
		}
	}
	if other := x.assessment(withID(ether(0, "1", shop), "w2")).CompetingTransaction(); other != "tx1" {
		t.Errorf("a second withdrawal competes with %q", other)
	}
}

func TestAnIDIsRememberedUntilItsTransactionExpires(t *testing.T) {
	for name, test := range map[string]struct {
		expires, remembered time.Duration
	}{
		"soon":           {expires: time.Minute, remembered: aDay},
		"in three days":  {expires: 3 * aDay, remembered: 3 * aDay},
		"beyond the cap": {expires: math.MaxInt64, remembered: 30 * aDay},
	} {
		t.Run(name, func(t *testing.T) {
			x, c := onTron(t, hourly(tronRules())), withID(tronPayment("a", shop), "w1")
			x.raiseTo(4)
			c.Validity = fsm.Validity{Expiration: x.clock.Add(test.expires), Blockhash: "hash"}
			promised := x.assessment(c).RememberedUntil()
			lost := x.loses(func(signs func(fsm.SignTransfer)) { signs(c) })
			if got := fsm.ParseSignedTransaction(lost[len(lost)-1]).Validity; got != c.Validity {
				t.Errorf("the history has %+v", got)
			}
			x.countAgain(lost)
			x.wait(test.remembered)
			if a := x.assessment(withID(tronPayment("b", shop), "w1")); a.Refusal != fsm.RefusedSignedAlready || promised.Before(x.clock) {
				t.Errorf("the id was promised until %s, and a duplicate is told %q", promised, a.Refusal)
			}
			for _, want := range []string{"a", ""} {
				if got, _ := x.m.State().At(x.clock).Wallets().LastTransactionOf("hot", "w1"); got != want {
					t.Errorf("at %s the id belongs to %q, want %q", x.clock, got, want)
				}
				x.wait(time.Hour)
			}
		})
	}
}
