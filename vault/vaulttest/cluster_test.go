package vaulttest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func create(t *testing.T, c *vaulttest.Cluster, name fsm.KeyName) {
	t.Helper()
	if _, _, err := c.Node("n1").Keys.Create(t.Context(), c.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: hsm.Ed25519}); err != nil {
		t.Fatal(err)
	}
}

func sign(t *testing.T, c *vaulttest.Cluster, at fsm.NodeID) error {
	t.Helper()
	_, err := c.Node(at).Crypto.Sign(t.Context(), c.Admin, "k", 0, hsm.SignInput{Message: []byte("m")})
	return err
}

func suspend(ctx context.Context, c *vaulttest.Cluster, id fsm.RequestID) error {
	_, _, err := c.Node("n1").Keys.Order(ctx, c.Admin, id, "k", fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "test"})
	return err
}

// TestStart: every node has the same state and uses the same keys.
func TestStart(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2", "n3")
	create(t, c, "k")
	digest := c.Node("n1").Replica.State().Digest()
	for _, n := range c.Nodes() {
		if err := sign(t, c, n.ID); err != nil {
			t.Errorf("node %s: %v", n.ID, err)
		}
		if n.Replica.State().Digest() != digest {
			t.Errorf("node %s has another state", n.ID)
		}
	}
}

// TestReach: a node without a lease is waited for by nobody, one with a lease by whoever restricts, and both catch up.
func TestReach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // so that only the frozen node uses up the deadline, never a busy machine
		c := vaulttest.Start(t, "n1", "n2")
		c.Down("n2")
		create(t, c, "k")
		if err := sign(t, c, "n2"); err == nil {
			t.Error("a node that is down signs")
		}
		c.Up("n2")
		if err := sign(t, c, "n2"); err != nil {
			t.Errorf("it came back: %v", err)
		}
		c.Freeze("n2")
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		id := vaulttest.Request()
		var pending *control.PendingError
		if err := suspend(ctx, c, id); !errors.As(err, &pending) || len(pending.Pending) != 1 || pending.Pending[0] != "n2" {
			t.Errorf("a restriction while n2 holds a lease: %v", err)
		}
		c.Up("n2")
		if err := suspend(t.Context(), c, id); err != nil {
			t.Errorf("the same request: %v", err)
		}
		if err := sign(t, c, "n2"); err == nil {
			t.Error("a suspended key signs")
		}
	})
}

func BenchmarkStart(b *testing.B) {
	for b.Loop() {
		vaulttest.Start(b)
	}
}
