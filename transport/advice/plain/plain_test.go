package plain_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

func TestAmountsAreNotRounded(t *testing.T) {
	for text, want := range map[string]string{"": "", "999": "999", "1000000 USDC": "1,000,000 USDC", "1234.000000001": "1,234.000000001"} {
		if got := plain.Amount(text); got != want {
			t.Errorf("%s: %s", text, got)
		}
	}
}

func TestEveryActionHasANameOfItsOwn(t *testing.T) {
	seen := map[string]fsm.Action{}
	for d := range fsm.Deeds() {
		name := plain.Action(string(d.Action))
		if name == "" || strings.Contains(name, d.Action.On()+".") || seen[name] != "" {
			t.Errorf("%s is called %q (as is %q)", d.Action, name, seen[name])
		}
		seen[name] = d.Action
	}
}
