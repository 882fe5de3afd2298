package vault_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// renewing is two nodes with the CA "ca", whose renewal is due. The leader's token is sealed, so it must ask n2.
// Its tests run in virtual time, so the scheduler acts only while they sleep.
type renewing struct {
	cluster
	asked    atomic.Int32 // for a certificate
	answered func()       // runs before the leader gets that certificate
}

type renewingPeers struct {
	control.Peers
	w *renewing
}

func (p renewingPeers) Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error) {
	reply, err := p.Peers.Call(ctx, to, kind, payload)
	if kind == "renew-ca" {
		p.w.asked.Add(1)
		p.w.answered()
	}
	return reply, err
}

func newRenewing(t *testing.T, answered func(*renewing)) *renewing {
	const day = 24 * time.Hour
	w := &renewing{}
	w.answered = func() { answered(w) }
	w.cluster = cluster{vaulttest.FoundWith(t, func(c *vault.Config) { c.Peers = renewingPeers{c.Peers, w} }, "n1", "n2"), t}
	w.Genesis()
	w.Unseal()
	w.Certified()
	w.CA("root", "root", 1000*day)
	w.CA("ca", "root", day)
	w.Propose(fsm.SetRenewal{Key: "ca", Life: 100 * day})
	w.sealToken("n1")
	return w
}

func (w *renewing) sealToken(id fsm.NodeID) { w.must(w.Node(id).Token.Seal(w.t.Context(), false)) }

// deny takes issue-ca on a scope from the order's owner.
func (w *renewing) deny(scope fsm.Scope) {
	owner := fsm.WhoOf(w.Admin.ID)
	deny := fsm.Rule{Who: owner, Actions: []string{string(fsm.OpIssueCA)}, Scope: scope, Deny: true}
	w.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: deny, Reach: fsm.Everything}}})
}

// wantScheduled lets the scheduler try once, and checks how often it has asked n2, and how many versions the CA has then.
func (w *renewing) wantScheduled(asked int32, versions int) {
	w.t.Helper()
	time.Sleep(3 * time.Second)
	got := len(w.Node("n1").Replica.State().KeyRecord("ca").Versions)
	if w.asked.Load() != asked || got != versions {
		w.t.Fatalf("n2 was asked %d times, and the CA has %d versions; want %d and %d", w.asked.Load(), got, asked, versions)
	}
}

func TestNothingIsSignedForAnOwnerWithoutTheRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRenewing(t, func(*renewing) {})
		w.deny("root")
		w.wantScheduled(0, 1)
	})
}

func TestARightThatIsLostDuringTheSignatureStopsTheRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newRenewing(t, func(w *renewing) { w.deny("root") }).wantScheduled(1, 1)
	})
}

func TestARenewalNeedsAnOrderAndAnUnsealedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newRenewing(t, func(*renewing) {})
		w.sealToken("n2")
		for name, want := range map[string]error{"absent": guard.ErrNotFound, "root": guard.ErrNotFound, "ca": hsm.ErrSealed} {
			err := w.Node("n1").PrepareRenewal(t.Context(), fsm.Due{Kind: fsm.DueRenew, Subject: name, Version: 1})
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", name, err, want)
			}
		}
	})
}

func TestOnlyASuccessorWaitsForANodeThatCanSignItsCRL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// A restriction that does not concern the CA must not outdate the leader's check of the owner's rights.
		w := newRenewing(t, func(w *renewing) {
			w.deny("other")
		})
		w.wantScheduled(1, 2)
		mayTakeOver := func(name string, v fsm.Version) error {
			return w.Node("n1").MayTakeOver(t.Context(), fsm.Due{Kind: fsm.DueActivate, Subject: name, Version: v})
		}
		w.must(mayTakeOver("ca", 2))
		w.Down("n2")
		if mayTakeOver("ca", 2) == nil {
			t.Error("the successor may take over, and no node can sign its CRL")
		}
		w.must(mayTakeOver("ca", 3))
		w.must(mayTakeOver("root", 2))
		w.must(mayTakeOver("absent", 2))
	})
}
