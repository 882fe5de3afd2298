package custody_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestOneCustodianStopsNobody: he can begin the same as the others and end it when they sign, and propose something else; but they decide in a ceremony of theirs, which he cannot end.
func TestOneCustodianStopsNobody(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	c.Join("n2")
	alice, bob, carol := p.holders[0], p.holders[1], p.holders[2]
	dora, eve := requested(t, "dora"), requested(t, "eve")
	for _, matter := range []struct {
		purpose fsm.Purpose
		begin   func(o custodian.Options, h *custodian.Holder) (*vaultpb.Ceremony, error)
		other   func() error // carol proposes something else
	}{
		{fsm.PurposeAppointment, func(o custodian.Options, h *custodian.Holder) (*vaultpb.Ceremony, error) {
			return custodian.Appoint(within(t), c.as(t, h), []*custodian.Holder{h}, dora, o, nil)
		}, func() error {
			_, err := custodian.Appoint(within(t), c.as(t, carol), []*custodian.Holder{carol}, eve, agreeing(), nil)
			return err
		}},
		{fsm.PurposeRoster, func(o custodian.Options, h *custodian.Holder) (*vaultpb.Ceremony, error) {
			return custodian.Roster(within(t), c.as(t, h), []*custodian.Holder{h}, custodian.RosterChange{Admit: []string{"n2"}}, o, nil)
		}, func() error {
			_, err := custodian.Roster(within(t), c.as(t, carol), []*custodian.Holder{carol}, custodian.RosterChange{Admit: []string{"n3"}},
				agreeing(), nil)
			return err
		}},
	} {
		if matter.purpose == fsm.PurposeRoster {
			c.Join("n3")
		}
		if _, err := matter.begin(agreeing(), carol); err != nil {
			t.Fatal(err)
		}
		o := agreeing()
		o.Confirm = func(context.Context, string) error { return c.end(t, carol, matter.purpose, "ha") }
		if _, err := matter.begin(o, alice); !errors.Is(err, custodian.ErrCeremony) ||
			!strings.Contains(err.Error(), "ended while you were asked") {
			t.Fatalf("%s: carol ended hers while alice was asked: %v", matter.purpose, err)
		}
		if err := matter.other(); err != nil {
			t.Fatal(err)
		}
		if _, err := matter.begin(agreeing(), alice); !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "--ceremony new") {
			t.Fatalf("%s: something else waits, and alice is not told: %v", matter.purpose, err)
		}
		o = agreeing()
		o.Ceremony = custodian.Another
		hers, err := matter.begin(o, alice)
		if err != nil {
			t.Fatalf("%s: alice begins one of her own: %v", matter.purpose, err)
		}
		if err := c.end(t, carol, matter.purpose, "ha"); kind.Of(err) != kind.Denied {
			t.Fatalf("%s: carol ends that of alice: %v", matter.purpose, err)
		}
		o.Ceremony = hers.GetId()
		if done, err := matter.begin(o, bob); err != nil || done.GetPhase() != string(fsm.PhaseDone) || done.GetId() != hers.GetId() {
			t.Fatalf("%s: bob signs that of alice: %v, %v", matter.purpose, done.GetPhase(), err)
		}
		if _, err := matter.begin(o, bob); matter.purpose == fsm.PurposeRoster && err == nil {
			t.Error("a roster that is in force was signed again")
		}
		o.Ceremony = "7c1e9f3a-0000-4000-8000-000000000000"
		if _, err := matter.begin(o, bob); !errors.Is(err, custodian.ErrCeremony) {
			t.Errorf("%s: a ceremony that nobody began: %v", matter.purpose, err)
		}
	}
}

// agreeing is somebody who says yes to everything.
func agreeing() custodian.Options {
	o := quick()
	o.Confirm = func(context.Context, string) error { return nil }
	return o
}
