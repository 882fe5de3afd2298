package custody_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// alone returns a sealed cluster of one node, as a recovery leaves it, and a plan to which custodians say yes.
func alone(t *testing.T) (*cluster, *people, custodian.Recovery) {
	t.Helper()
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	roster, _ := c.state().Roster()
	plan := epoch.Plan{Contact: ceremony.Contact{ClusterID: c.ID}, Roster: fsm.RosterHash(roster)}
	return c, p, custodian.Recovery{Plan: plan, Appointing: agreeing(), Options: agreeing()}
}

func (c *cluster) connectionOf(t *testing.T, h *custodian.Holder) grpc.ClientConnInterface {
	t.Helper()
	certificate, err := h.Certificate(c.ID)
	if err != nil {
		t.Fatal(err)
	}
	return c.dial(func(cfg *client.Config) { cfg.Certificate = certificate })
}

func (c *cluster) completes(t *testing.T, r custodian.Recovery, h *custodian.Holder) error {
	t.Helper()
	_, err := r.Complete(within(t), c.connectionOf(t, h), h, nil)
	return err
}

func TestRecoveryGivesNoShareForAnotherPlan(t *testing.T) {
	c, p, r := alone(t)
	r.Plan.Roster[0]++
	if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, custodian.ErrShown) {
		t.Errorf("another epoch: %v", err)
	}
	r.Plan.Roster[0]--
	r.Plan.Contact.ClusterID = "another"
	if err := c.completes(t, r, p.open(t, "alice")); !isUsage(err) {
		t.Errorf("another cluster: %v", err)
	}
	if len(c.given) > 0 {
		t.Errorf("shares went to %v", c.given)
	}
}

func TestRecoverySignsNothingAfterANo(t *testing.T) {
	c, p, r := alone(t)
	c.Join("n2")
	dora, no := requested(t, "dora"), errors.New("no")
	r.Plan.Nodes = []fsm.NodeID{"n2"}
	for about, who := range map[string]*custodian.Candidate{"the key of dora": &dora, "the keys of node n2": nil} {
		asked := ""
		r.Options.Confirm = func(_ context.Context, question string) error { asked = question; return no }
		r.Administrator, r.Appointing = who, r.Options
		if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, no) || !strings.Contains(asked, about) {
			t.Errorf("%s: %v after %q", about, err, asked)
		}
	}
	all := c.state().Ceremonies()
	if begun := slices.Concat(all.All(fsm.PurposeAppointment), all.All(fsm.PurposeRoster)); len(begun) > 0 || slices.Contains(c.given, "n2") {
		t.Errorf("%d ceremonies began, and shares went to %v", len(begun), c.given)
	}
}

// Custodians who confirm at the same moment each open a ceremony.
func TestRecoverySettlesOnOneCeremony(t *testing.T) {
	c, p, r := alone(t)
	dora, own := requested(t, "dora"), agreeing()
	r.Administrator, own.Ceremony = &dora, custodian.Another
	holders := []*custodian.Holder{p.open(t, "alice"), p.open(t, "bob")}
	for _, h := range holders {
		if _, err := custodian.Appoint(within(t), c.as(t, h), []*custodian.Holder{h}, dora, own, nil); err != nil {
			t.Fatal(err)
		}
	}
	waits := errors.New("waits")
	r.Options.Pause = func(context.Context) error { return waits }
	for _, h := range holders {
		if err := c.completes(t, r, h); err != nil && !errors.Is(err, waits) {
			t.Fatal(err)
		}
	}
	all := c.state().Ceremonies().All(fsm.PurposeAppointment)
	done := slices.DeleteFunc(all, func(c fsm.Ceremony) bool { return c.Phase != fsm.PhaseDone })
	if len(done) != 1 {
		t.Errorf("%d appointments are done", len(done))
	}
	for _, h := range holders {
		if err := c.completes(t, r, h); err != nil {
			t.Fatal(err)
		}
	}
	if left, open := c.state().Ceremonies().Open(fsm.PurposeAppointment); open {
		t.Errorf("the appointment of %s is left open", left.StartedBy)
	}
}

func TestRecoveryContinuesWhenOthersSignFirst(t *testing.T) {
	c, p, r := alone(t)
	c.Join("n2")
	others := []*custodian.Holder{p.open(t, "bob"), p.open(t, "carol")}
	r.Plan.Nodes = []fsm.NodeID{"n2"}
	r.Options.Confirm = func(context.Context, string) error {
		_, err := custodian.Roster(within(t), c.as(t, others[0]), others, custodian.RosterChange{Admit: []string{"n2"}}, agreeing(), nil)
		if err == nil {
			_, err = custodian.Unseal(within(t), c.as(t, others[0]), others[:1], agreeing(), nil)
		}
		return err
	}
	if err := c.completes(t, r, p.open(t, "alice")); err != nil {
		t.Fatal(err)
	}
	if n, _ := c.state().Node("n2"); n.UnsealedAt == 0 {
		t.Error("n2 is sealed")
	}
}

// All custodians' programs give their shares at the same moment, so the ceremony can end under one that is not needed.
func TestRecoveryContinuesWhenOthersUnsealFirst(t *testing.T) {
	c, p, r := alone(t)
	others := []*custodian.Holder{p.open(t, "bob"), p.open(t, "carol")}
	c.give = func(*vaultpb.SubmitShareRequest) {
		c.give = nil
		if _, err := custodian.Unseal(within(t), c.as(t, others[0]), others, agreeing(), nil); err != nil {
			t.Error(err)
		}
	}
	if err := c.completes(t, r, p.open(t, "alice")); err != nil {
		t.Error(err)
	}
}

// The other custodian starts the ceremony while this one is asked, or just after the answer, and then each has their own.
func TestCustodiansWhoAnswerAtOnceAreAskedOnce(t *testing.T) {
	for _, about := range []string{"appointment", "roster"} {
		for _, when := range []string{"during the question", "after the answer"} {
			t.Run(about+" "+when, func(t *testing.T) {
				c, p, r := alone(t)
				dora, bob, own := requested(t, "dora"), []*custodian.Holder{p.open(t, "bob")}, agreeing()
				own.Ceremony = custodian.Another
				purpose, starts := fsm.PurposeAppointment, func() (*vaultpb.Ceremony, error) {
					return custodian.Appoint(within(t), c.as(t, bob[0]), bob, dora, own, nil)
				}
				if r.Administrator = &dora; about == "roster" {
					c.Join("n2")
					r.Administrator, r.Plan.Nodes, purpose = nil, []fsm.NodeID{"n2"}, fsm.PurposeRoster
					starts = func() (*vaultpb.Ceremony, error) {
						return custodian.Roster(within(t), c.as(t, bob[0]), bob, custodian.RosterChange{Admit: []string{"n2"}}, own, nil)
					}
				}
				asked, done := 0, errors.New("done")
				r.Options.Confirm = func(context.Context, string) (err error) {
					if asked++; asked == 1 && when == "during the question" {
						_, err = starts()
					}
					return err
				}
				r.Appointing = r.Options
				r.Options.Pause = func(context.Context) error {
					all := c.state().Ceremonies().All(purpose)
					if slices.ContainsFunc(all, func(c fsm.Ceremony) bool { return c.Phase == fsm.PhaseDone }) {
						return done
					}
					// Programs settle on the lowest id, which is random. Without her own ceremony, alice has to move to bob's.
					if err := c.end(t, p.open(t, "alice"), purpose, "a test"); err != nil {
						return err
					}
					_, err := starts()
					return err
				}
				if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, done) || asked != 1 {
					t.Errorf("asked %d times: %v", asked, err)
				}
			})
		}
	}
}

func TestAnAbortedCeremonyIsNotStartedAgainWithoutAQuestion(t *testing.T) {
	c, p, r := alone(t)
	c.Join("n2")
	dora, no := requested(t, "dora"), errors.New("no")
	r.Plan.Nodes = []fsm.NodeID{"n2"}
	for purpose, who := range map[fsm.Purpose]*custodian.Candidate{fsm.PurposeAppointment: &dora, fsm.PurposeRoster: nil} {
		answers := []error{nil, no}
		r.Options.Confirm = func(context.Context, string) error {
			answer := answers[0]
			answers = answers[1:]
			return answer
		}
		r.Administrator, r.Appointing = who, r.Options
		r.Options.Pause = func(context.Context) error { return c.end(t, p.open(t, "alice"), purpose, "a test") }
		if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, no) {
			t.Errorf("%s: %v", purpose, err)
		}
	}
}

func TestAnAppointmentWithOtherTermsIsAskedAboutAgain(t *testing.T) {
	c, p, r := alone(t)
	dora, bob := requested(t, "dora"), []*custodian.Holder{p.open(t, "bob")}
	longer, no := dora, errors.New("no")
	longer.Life = 300 * 24 * time.Hour
	var last string
	r.Administrator = &dora
	r.Appointing.Confirm = func(_ context.Context, question string) error {
		first := last == ""
		if last = question; !first {
			return no
		}
		_, err := custodian.Appoint(within(t), c.as(t, bob[0]), bob, longer, agreeing(), nil)
		return err
	}
	if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, no) || !strings.Contains(last, "300 days") {
		t.Errorf("%v after %q", err, last)
	}
}

func TestThePromptNamesWhoGeneratedTheKey(t *testing.T) {
	c, p, r := alone(t)
	dora, no := requested(t, "dora"), errors.New("no")
	for maker, want := range map[epoch.KeyMaker]string{
		epoch.ByOperator: "Did the operator read you", epoch.ByOwner: "Did dora read you", "": "(dora, or the operator) read you",
	} {
		asked := ""
		r.Administrator, r.Plan.KeyMaker = &dora, maker
		r.Appointing.Confirm = func(_ context.Context, question string) error { asked = question; return no }
		if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, no) || !strings.Contains(asked, want) {
			t.Errorf("%q: %v after %q", maker, err, asked)
		}
	}
}

// A certificate request may be left from an earlier incident. Its appointment is still on record, but a new epoch has revoked it.
func TestAnAppointmentFromBeforeThePlanDoesNotCount(t *testing.T) {
	c, p, r := alone(t)
	dora, others := requested(t, "dora"), []*custodian.Holder{p.open(t, "bob"), p.open(t, "carol")}
	c.Join("n2")
	_, err := custodian.Appoint(within(t), c.as(t, others[0]), others, dora, agreeing(), nil)
	if err == nil {
		_, err = custodian.Roster(within(t), c.as(t, others[0]), others, custodian.RosterChange{Admit: []string{"n2"}}, agreeing(), nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	roster, _ := c.state().Roster()
	asked := errors.New("asked")
	r.Plan.Roster, r.Administrator = fsm.RosterHash(roster), &dora
	r.Appointing.Confirm = func(context.Context, string) error { return asked }
	if err := c.completes(t, r, p.open(t, "alice")); !errors.Is(err, asked) {
		t.Errorf("dora is not appointed again: %v", err)
	}
}
