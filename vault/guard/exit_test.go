package guard_test

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

// exit keeps what left last.
type exit struct{ last guard.Released }

func (e *exit) Leaves(r guard.Released) { e.last = r }

// released makes a MAC whose result waits outside the guard.
func (n *node) released(name fsm.KeyName) *guard.Released {
	n.t.Helper()
	e := &exit{}
	_, err := n.guard.Use(context.WithValue(context.Background(), guard.ExitKey, e), guard.Request{Caller: n.admin, Op: fsm.OpMAC, Name: name},
		func(ctx context.Context, k guard.Key, _ guard.Selected) error {
			_, err := k.MAC(ctx, []byte("m"))
			return err
		})
	if err != nil {
		n.t.Fatal(err)
	}
	return &e.last
}

// TestResultsThatWaitAreDecidedAgain: whatever forbids a use forbids its result until that has left.
func TestResultsThatWaitAreDecidedAgain(t *testing.T) {
	n := newNode(t)
	n.create("used", hsm.HMACSHA256, "")
	n.create("other", hsm.HMACSHA256, "")
	r := n.released("used")
	first := r.Lease()
	want(t, r.Again(), nil)
	n.apply(fsm.ChangeKey{Name: "other", Action: fsm.ActionSuspend, Reason: "test"})
	want(t, r.Again(), nil)
	n.clock.advance(lease.Default().D)
	n.renew()
	want(t, r.Again(), nil)
	if r.Lease() == first || !r.Lease().Valid() {
		t.Error("it rests on a lease that has run out")
	}
	if err := n.guard.Fence("used", n.index+1); err != nil {
		t.Fatal(err)
	}
	want(t, r.Again(), guard.ErrFenced)
	n.apply(fsm.ChangeKey{Name: "used", Action: fsm.ActionSuspend, Reason: "test"})
	want(t, r.Again(), guard.ErrKeyState)
}

// TestStrictResultsDoNotWaitWithoutALease: they may leave without one, but nobody waits for a node that has none.
func TestStrictResultsDoNotWaitWithoutALease(t *testing.T) {
	n := newNode(t)
	n.createIn(strict, "root", hsm.HMACSHA256)
	n.clock.advance(time.Hour)
	r := n.released("root")
	for deadline := time.Now().Add(20 * time.Second); r.Again() != nil; r = n.released("root") { // this machine may be slow
		if time.Now().After(deadline) {
			t.Fatal("nothing leaves at once")
		}
	}
	for deadline := time.Now().Add(20 * time.Second); r.Again() == nil; {
		if time.Now().After(deadline) {
			t.Fatal("a result leaves however long it has waited")
		}
	}
	want(t, r.Again(), guard.ErrNoLease)
	n.renew()
	want(t, r.Again(), nil)
}
