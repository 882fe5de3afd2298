package transport_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Behind a load balancer, the call after a change reaches another node. That node has applied the change, but perhaps not the later entry
// which says that every node has.
func TestNoNodeCallsAChangePendingOnceItIsInForce(t *testing.T) {
	c := transporttest.Start(t, "n1", "n2", "n3")
	c.CreateKey("k", hsm.HMACSHA256)
	follower := c.Client(func(cfg *client.Config) { cfg.Addresses = c.Addresses()[1:2] })
	wantBarrier := func(want string) {
		t.Helper()
		reply, err := follower.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "k"})
		if got := reply.GetKey().GetBarrier().GetState(); err != nil || got != want {
			t.Errorf("the change is %q, want %q: %v", got, want, err)
		}
	}
	c.Freeze("n3")
	c.Propose(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "a test"})
	wantBarrier("pending")

	c.Lag("n2")
	c.Up("n3")
	leader := c.Node("n1").Control
	if err := leader.Settled(t.Context(), leader.State().KeyRecord("k").Barrier.Index); err != nil {
		t.Fatal(err)
	}
	wantBarrier("done")
}
