package seal_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// sealed waits until every token has given its master back: a seal order refuses uses at once, and closes tokens a moment later.
func sealed(t *testing.T, c *vaulttest.Cluster) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for _, n := range c.Nodes() {
		for {
			if _, err := n.Token.Master(); errors.Is(err, hsm.ErrSealed) {
				break
			}
			if ctx.Err() != nil {
				t.Fatalf("the token of node %s keeps its master", n.ID)
			}
			time.Sleep(time.Millisecond)
		}
	}
}

// TestASealOrderClosesEveryNode until custodians come again.
func TestASealOrderClosesEveryNode(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2")
	if _, err := c.Node("n2").Control.Order(t.Context(), c.Admin, vaulttest.Request(), fsm.SealCluster{Reason: "drill"}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes() {
		if err := n.Seal.Ready(); !errors.Is(err, hsm.ErrSealed) {
			t.Errorf("node %s: %v", n.ID, err)
		}
	}
	sealed(t, c)
	c.Unseal()
	for _, n := range c.Nodes() {
		if err := n.Seal.Ready(); err != nil {
			t.Errorf("node %s: %v", n.ID, err)
		}
	}
}

// TestAWrongShareIsItsCustodians: the node that was called says so at once, and the log keeps it with the name.
func TestAWrongShareIsItsCustodians(t *testing.T) {
	c := vaulttest.Found(t)
	c.Genesis()
	n, bob := c.Node("n1"), c.Custodians[1]
	nonce := []byte("0123456789abcdef0123456789abcdef")
	open, _, err := n.Seal.StartUnseal(t.Context(), c.Admin, vaulttest.Request(), bob.Name(), nonce, bob.Sign(fsm.UnsealRequestMessage(c.ID, bob.Name(), nonce)))
	if err != nil {
		t.Fatal(err)
	}
	alices, err := c.Custodians[0].Share(fsm.Roster{ClusterID: c.ID})
	if err != nil {
		t.Fatal(err)
	}
	cipher, err := ceremony.SealToNode(c.KeyOf(n.ID, true), ceremony.Info{
		ClusterID: c.ID, Ceremony: open.ID, Node: n.ID, Custodian: bob.Name(), Purpose: ceremony.PurposeShare,
	}, alices.Encode())
	if err != nil {
		t.Fatal(err)
	}
	bundle := []ceremony.NodeShare{{Node: n.ID, Sealed: cipher}}
	signature := bob.Sign(ceremony.BundleMessage(open.ID, bob.Name(), bundle))
	if _, err := n.Seal.SubmitShare(t.Context(), c.Admin, open.ID, bob.Name(), bundle, signature); !errors.Is(err, control.ErrShare) {
		t.Errorf("alice's share in bob's name: %v", err)
	}
	if _, err := n.Seal.SubmitShare(t.Context(), c.Admin, open.ID, "carol", bundle, signature); !errors.Is(err, control.ErrShare) {
		t.Errorf("what bob signed in carol's name: %v", err)
	}
	after, _, err := n.Seal.Ceremony(t.Context(), c.Admin, open.ID, "")
	if err != nil {
		t.Fatal(err)
	}
	if i := slices.IndexFunc(after.Verdicts, func(v fsm.ShareVerdict) bool { return v.Custodian == bob.Name() && !v.Accepted }); i < 0 || len(after.Verdicts) != 1 {
		t.Errorf("the log has %+v", after.Verdicts)
	}
}
