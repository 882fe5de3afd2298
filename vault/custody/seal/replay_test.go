package seal_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// TestOldSharesOpenNothing: every node that relays a custodian's bundle can keep it. After a seal order it is worth nothing, however often it is sent.
func TestOldSharesOpenNothing(t *testing.T) {
	c := vaulttest.Found(t, "n1", "n2")
	c.Genesis()
	v, ctx := c.Node("n1"), t.Context()
	var kept []func() error
	c.Overhear = func(again func() error) { kept = append(kept, again) }
	c.Unseal()
	if err := kept[0](); err != nil {
		t.Errorf("a custodian who comes late is told: %v", err)
	}
	if _, err := v.Control.Order(ctx, c.Admin, vaulttest.Request(), fsm.SealCluster{Reason: "an intruder"}); err != nil {
		t.Fatal(err)
	}
	for round := range 64 {
		for _, again := range kept {
			if err := again(); err == nil {
				t.Fatalf("round %d: a share of the ceremony before the seal was taken", round)
			}
		}
	}
	for _, n := range c.Nodes() {
		if n.Seal.Unsealed(n.Replica.State()) == nil {
			t.Errorf("%s is unsealed, and no custodian came", n.ID)
		}
	}
}
