package pipeline

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// allowedUse returns what the search for misuse does for an allowed use of an ordinary key, in a cluster with some decoys.
func allowedUse(t testing.TB, decoys int) func() {
	c := vaulttest.Start(t)
	n := c.Nodes()[0]
	for i := range decoys {
		name := fsm.KeyName(fmt.Sprint("payments/bait-", i))
		if _, _, err := n.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: "ed25519"}); err != nil {
			t.Fatal(err)
		}
		c.Propose(fsm.SetDecoy{Name: name, Decoy: true})
	}
	d, answered := &door{misuse: n.Misuse, state: n.Control.State}, &call{}
	message := &vaultpb.SignRequest{Name: "payments/eu"}
	return func() {
		d.observeMisuse(answered, &request{method: vaultpb.Crypto_Sign_FullMethodName, subject: message.GetName(), message: message}, nil)
	}
}

func TestAnAllowedUseAllocatesNothingForMisuse(t *testing.T) {
	if n := testing.AllocsPerRun(1000, allowedUse(t, 2)); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkObserveMisuse(b *testing.B) {
	for _, decoys := range []int{0, 100} {
		b.Run(fmt.Sprint(decoys, " decoys"), func(b *testing.B) {
			for use := allowedUse(b, decoys); b.Loop(); {
				use()
			}
		})
	}
}
