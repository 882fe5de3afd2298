package advice_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestOnlyANodeThatCustodiansCanHelpIsSealed(t *testing.T) {
	for node, want := range map[*vaultpb.NodeStatus]bool{
		{Id: "sealed", Sealed: true}: true,
		{Id: "lost its HSM", Sealed: true, Standing: "sealed", Error: "the HSM is lost"}: true,

		{Id: "unsealed"}: false,
		{Id: "witness", Sealed: true, Standing: "witness"}:  false,
		{Id: "cut off", Sealed: true, Error: "unreachable"}: false,
	} {
		if got := advice.Sealed(node); got != want {
			t.Errorf("%s: %t", node.GetId(), got)
		}
	}
}
