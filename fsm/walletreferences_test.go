package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// solanaRescue is an exchange at a feature level, whose Solana wallet "hot" has an open rescue.
func solanaRescue(t *testing.T, level uint32) *exchange {
	x := hiring(t)
	x.raiseTo(level)
	rules := tronRules()
	rules.Chains[0].Limits[0].Asset = "SOL"
	create := walletKey("hot", fsm.Solana, rules)
	create.Algorithm = "ed25519"
	x.must(create)
	x.must(ofHot(fsm.ActionCompromise))
	x.approved(rescuePlan(func(p *fsm.RescuePlan) {
		p.Addresses = 0
		p.Calls = nil
		p.Budgets = []fsm.RescueBudget{{Amount: "3"}}
	}), x.olga, x.omar)
	return x
}

func rescueWithReferences(references ...string) fsm.SignTransfer {
	c := tronPayment("a", haven)
	for _, r := range references {
		c.Transfer.Details = append(c.Transfer.Details, "reference "+r) // as release 0.5 wrote it
	}
	return c
}

func TestARescueWithAReferenceNeedsItsOwnApproval(t *testing.T) {
	x := solanaRescue(t, fsm.FinishedLevel)
	c := rescueWithReferences(shop, cold)
	x.expect(c, fsm.CodeNeedsApproval, "covers no reference")
	if seen := x.approves(c); !strings.Contains(seen, "reference "+shop) || !strings.Contains(seen, "reference "+cold) {
		t.Errorf("approvers saw\n%s", seen)
	}
	x.expect(rescueWithReferences(shop, mallory), fsm.CodeNeedsApproval, "covers no reference")
	r, events := x.try(c)
	signed := slices.IndexFunc(events, fsm.Event.SignedByWallet)
	if signed < 0 {
		t.Fatalf("the approved transfer is not signed: %s", r.Message)
	}
	if got := fsm.ParseSignedTransaction(events[signed]); !slices.Equal(got.References, []string{shop, cold}) || len(got.Payments) != 1 {
		t.Errorf("the history has %+v", got)
	}
	x.signs(tronPayment("plain", haven))
}

func TestBelowLevel5ARescueIgnoresReferences(t *testing.T) {
	detail := func(c fsm.SignTransfer) string {
		r, events := solanaRescue(t, fsm.FinishedLevel-1).try(c)
		if r.Code != fsm.CodeOK || len(events) != 1 {
			t.Fatalf("%s, with %d events", r.Message, len(events))
		}
		return events[0].Detail
	}
	if got, want := detail(rescueWithReferences(shop)), detail(rescueWithReferences()); got != want {
		t.Errorf("the event has %q, want %q", got, want)
	}
}
