package transport_test

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestOnlyAForcedRemovalRisksTheQuorum(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	c.Down("n3")
	admin := c.Client(nil)
	req := &vaultpb.ChangeNodeRequest{Node: "n2", Action: vaultpb.NodeAction_NODE_ACTION_REMOVE}
	if _, err := admin.ChangeNode(t.Context(), req); kind.Of(err) != kind.Conflict {
		t.Fatalf("a plain removal: %v", err)
	}
	req.Force = true
	_, err := admin.ChangeNode(t.Context(), req)
	must(t, err)
}
