package guard_test

import (
	"context"
	"net/netip"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// batched makes a MAC with each key as the items of one batch, and returns what releases them.
func (n *node) batched(names ...fsm.KeyName) (release func() []int, last *guard.Released) {
	n.t.Helper()
	n.log.AllowCounts(true)
	b, e := &guard.Batch{}, &exit{}
	ctx := context.WithValue(context.WithValue(n.t.Context(), guard.ExitKey, e), guard.BatchKey, b)
	for i, name := range names {
		b.Item = i
		_, err := n.guard.Use(ctx, guard.Request{Caller: n.admin, Op: fsm.OpMAC, Name: name},
			func(ctx context.Context, k guard.Key, _ guard.Selected) error {
				_, err := k.MAC(ctx, []byte("m"))
				return err
			})
		if err != nil {
			n.t.Fatal(err)
		}
	}
	return func() []int { return b.Release(ctx) }, &e.last
}

func TestABatchIsDecidedAfterItsLastUse(t *testing.T) {
	suspend := fsm.ChangeKey{Name: "a", Action: fsm.ActionSuspend, Reason: "test"}
	limit := fsm.SetBudget{Name: "a", Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 1}}}
	for name, c := range map[string]struct {
		meanwhile func(*node)
		withheld  []int
	}{
		"nothing":            {func(*node) {}, nil},
		"a suspension":       {func(n *node) { n.apply(suspend) }, []int{0, 1, 3}},
		"a fence":            {func(n *node) { want(t, n.guard.Fence("b", n.index+1), nil) }, []int{2}},
		"the lease runs out": {func(n *node) { n.clock.advance(lease.Default().D) }, []int{0, 1, 2, 3}},
		"a limit":            {func(n *node) { n.apply(limit) }, []int{0, 1, 3}},
	} {
		n := newNode(t)
		n.create("a", hsm.HMACSHA256, "")
		n.create("b", hsm.HMACSHA256, "")
		release, _ := n.batched("a", "a", "b", "a")
		c.meanwhile(n)
		if got := release(); !slices.Equal(got, c.withheld) {
			t.Errorf("%s: withheld %v, want %v", name, got, c.withheld)
		}
	}
}

// A deny that looks at each use's context could allow the one use that a group remembers, and forbid the others.
func TestABatchIsWithheldIfGrantsComeToLookAtEachUse(t *testing.T) {
	n := newNode(t)
	n.create("a", hsm.HMACSHA256, "")
	n.admin.Call.From = netip.MustParseAddr("198.51.100.1")
	alone, _ := n.batched("a")
	early, _ := n.batched("a", "a")
	late, released := n.batched("a", "a")
	if got := late(); got != nil || released.Again() != nil {
		t.Fatalf("withheld %v; %v", got, released.Again())
	}
	deny := fsm.Rule{Deny: true, Who: fsm.WhoOf(n.admin.ID), Actions: []string{string(fsm.OpMAC)}, Scope: "a"}
	deny.From = []string{"192.0.2.0/24"}
	n.apply(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: deny}}})
	if got := alone(); got != nil {
		t.Fatal("the deny forbids the use itself")
	}
	if got := early(); len(got) != 2 || released.Again() == nil {
		t.Errorf("withheld %v; at the socket: %v", got, released.Again())
	}
}
