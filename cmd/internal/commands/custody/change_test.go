package custody_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (c *cluster) changes(
	t *testing.T, change custodian.Change, o custodian.Options, holders ...*custodian.Holder,
) (custodian.Changed, error) {
	t.Helper()
	return custodian.ChangeShares(within(t), func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) { return c.as(t, h), nil }, holders,
		change, o, nil)
}

func noWait() custodian.Options { o := quick(); o.NoWait = true; return o }

// replacing has alice begin to replace carol by dave.
func replacing(t *testing.T, newMaster bool) (*cluster, *people, custodian.Change) {
	t.Helper()
	c, p, d := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob", "carol"), newPeople(t, "dave")
	hold(t, c, 2, p)
	p.holders, p.paths["dave"] = append(p.holders, d.holders...), d.paths["dave"]
	begun, err := c.changes(t, custodian.Change{NewMaster: newMaster, Reason: "carol leaves", Remove: []string{"carol"}, Add: d.cards},
		noWait(), p.holders[0])
	if err != nil || begun.Waiting != "1 more of bob, carol" {
		t.Fatalf("it waits for %q: %v", begun.Waiting, err)
	}
	return c, p, custodian.Change{NewMaster: newMaster}
}

// Nobody is there at the same time as anybody else, and each run of the program begins with the file.
func TestCustodiansComeOneAfterAnother(t *testing.T) {
	for _, newMaster := range []bool{false, true} {
		c, p, join := replacing(t, newMaster)
		if _, err := c.changes(t, join, quick(), p.open(t, "carol")); err != nil { // who leaves waits for nobody
			t.Fatal(err)
		}
		eventually := within(t)
		for step := c.state().Rotation().Step(c.state()); len(c.state().Rosters()) == 1 || step.Wraps(); step = c.state().Rotation().Step(c.state()) {
			for _, name := range []string{"dave", "bob", "alice"} {
				if _, err := c.changes(t, join, noWait(), p.open(t, name)); err != nil || eventually.Err() != nil {
					t.Fatalf("%s: %v", name, err)
				}
			}
		}
		if _, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{p.open(t, "dave"), p.open(t, "bob")}, quick(), nil); err != nil ||
			c.Node("n2").Seal.Ready() != nil {
			t.Fatal(err)
		}
	}
}

func TestACandidateMayDoNothingElse(t *testing.T) {
	c, p, _ := replacing(t, false)
	dave := c.as(t, p.holders[3])
	open, _ := c.state().Ceremonies().Open(fsm.PurposeCustodians)
	request := func() string { return string(vaulttest.Request()) }
	_, began := dave.StartChange(within(t), &vaultpb.StartChangeRequest{RequestId: request(), Reason: "mine"})
	_, appointed := dave.StartAppointment(within(t), &vaultpb.StartAppointmentRequest{RequestId: request(), Name: "eve", Csr: requested(t, "eve").CSR})
	_, ended := dave.AbortCeremony(within(t), &vaultpb.AbortCeremonyRequest{RequestId: request(), Ceremony: string(open.ID), Reason: "no"})
	_, byAdministrator := c.api.StartChange(within(t), &vaultpb.StartChangeRequest{RequestId: request(), Reason: "mine"})
	_, endedByAdministrator := c.api.AbortCeremony(within(t), &vaultpb.AbortCeremonyRequest{RequestId: request(), Ceremony: string(open.ID), Reason: "no"})
	for i, err := range []error{began, appointed, ended, byAdministrator, endedByAdministrator} {
		if kind.Of(err) != kind.Denied {
			t.Errorf("call %d: %v", i, err)
		}
	}
}

func TestNoShareGoesToAChangeThatIsShownWrong(t *testing.T) {
	c, p, join := replacing(t, false)
	c.refuse = func(method string) error {
		if strings.HasSuffix(method, "/Consent") {
			t.Error("the share was given")
		}
		return nil
	}
	for name, lie := range map[string]func(*vaultpb.Ceremony){
		"another key of the dealer": func(m *vaultpb.Ceremony) { m.Roster.Nodes[0].ExchangeKey = make([]byte, 65) },
		"a node left out":           func(m *vaultpb.Ceremony) { m.Roster.Nodes = m.Roster.Nodes[:1] },
		"a new master":              func(m *vaultpb.Ceremony) { m.Roster.Generation = 2 },
		"a dealer from outside":     func(m *vaultpb.Ceremony) { m.Dealer = "n9" },
		"another fingerprint":       func(m *vaultpb.Ceremony) { m.Roster.Threshold = 3 },
	} {
		open, _ := c.state().Ceremonies().Open(fsm.PurposeCustodians)
		o := quick()
		if name == "another fingerprint" {
			o.Roster = fsm.Fingerprint(fsm.RosterHash(open.Roster)).String()
		}
		c.lie = lie
		if _, err := c.changes(t, join, o, p.holders[1]); !errors.Is(err, custodian.ErrShown) && !errors.Is(err, custodian.ErrCeremony) {
			t.Errorf("%s: %v", name, err)
		}
	}
	c.lie = nil
	if _, err := c.changes(t, join, custodian.Options{Script: true}, p.holders[1]); err == nil || !strings.Contains(err.Error(), "--roster") {
		t.Errorf("a script that has compared nothing: %v", err)
	}
}

func TestItSaysWhenOnlyANewMasterHelps(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol", "dave")
	hold(t, c, 2, p)
	for i, step := range []struct {
		change custodian.Change
		warned bool
	}{
		{custodian.Change{Remove: []string{"dave"}}, false},
		{custodian.Change{Remove: []string{"carol"}, AcceptExposed: true}, true}, // both have shares of the genesis
		{custodian.Change{NewMaster: true}, false},
	} {
		o, asked := noWait(), ""
		o.Confirm = func(_ context.Context, question string) error { asked = question; return nil }
		step.change.Reason = "the same words"
		if _, err := c.changes(t, step.change, custodian.Options{Confirm: o.Confirm, Pause: o.Pause},
			p.holders[:max(2, 3-i)]...); err != nil || len(c.state().Rosters()) != i+2 {
			t.Fatalf("change %d: %d rosters, %v", i, len(c.state().Rosters()), err)
		}
		if strings.Contains(asked, "carol, dave can still recover the master") != step.warned || rows(asked) > 23 {
			t.Errorf("change %d:\n%s", i, asked)
		}
	}
}

func TestAThresholdOfSharesDoesNotLeaveByAccident(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol", "dave")
	hold(t, c, 2, p)
	e := &terminal{t: t, cluster: c}
	staying := []string{"--identity", p.paths["alice"], "--identity", p.paths["bob"]}
	change := func(flags ...string) []string {
		return slices.Concat([]string{"ceremony", "change-custodians"}, flags, staying)
	}
	e.must(change("--reason", "left", "--remove", "dave", "--identity", p.paths["carol"])...)

	second := change("--reason", "left", "--remove", "carol", "--ttl", "2h")
	err := e.run(second...)
	if err == nil || !strings.Contains(err.Error(), "carol, dave") || !strings.Contains(err.Error(), "--accept-exposed-master") {
		t.Fatalf("the second departure: %v", err)
	}
	roster, _ := c.state().Roster()
	direct := &vaultpb.StartChangeRequest{RequestId: string(vaulttest.Request()), Reason: "left", Threshold: 2}
	for _, who := range roster.Custodians[:2] {
		direct.Custodians = append(direct.Custodians, rosters.CustodianMessage(who))
	}
	if _, err := c.as(t, p.holders[0]).StartChange(within(t), direct); err == nil || !strings.Contains(err.Error(), "rotate-master") {
		t.Errorf("a program that does not check: %v", err)
	}
	if _, open := c.state().Ceremonies().Open(fsm.PurposeCustodians); open {
		t.Fatal("a refused change is open")
	}

	_, advised, _ := strings.Cut(kind.Metadata(err)[kind.MetaTry], "conclave ")
	if !strings.HasPrefix(advised, "ceremony rotate-master ") || !strings.Contains(advised, "--ttl 2h") {
		t.Fatalf("the advice is %q", advised)
	}
	e.must(strings.Fields(advised)...)
	roster, _ = c.state().Roster()
	if exposure := c.state().Ceremonies().Exposure(); roster.Generation != 2 || len(roster.Custodians) != 2 || exposure != "" {
		t.Errorf("generation %d for %s: %q", roster.Generation, custodian.CustodianNames(roster), exposure)
	}
}

func TestAnAcceptedExposureIsShownAndReported(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol", "dave")
	hold(t, c, 2, p)
	e := &terminal{t: t, cluster: c}
	e.must("ceremony", "change-custodians", "--reason", "left", "--remove", "carol,dave", "--accept-exposed-master", "--no-wait",
		"--identity", p.paths["alice"])
	s := &screen{}
	if _, err := c.changes(t, custodian.Change{}, s.options(), p.open(t, "alice"), p.open(t, "bob")); err != nil {
		t.Fatalf("a ceremony that has begun: %v", err)
	}
	s.shows(t, "carol, dave can still recover the master")
	if exposure := c.state().Ceremonies().Exposure(); !strings.Contains(exposure, "carol, dave") {
		t.Errorf("the exposure is %q", exposure)
	}
}

func TestOldSharesAreKeptUntilSomebodySaysSo(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	copied := p.open(t, "alice")
	if _, err := c.changes(t, custodian.Change{Reason: "fresh shares"}, quick(), p.holders...); err != nil {
		t.Fatal(err)
	}
	if _, err := custodian.Drill(within(t), c.api, []*custodian.Holder{copied}, quick(), nil); !errors.Is(err, ceremony.ErrNoShare) ||
		!strings.Contains(err.Error(), "a copy from before") {
		t.Errorf("a drill with an old copy: %v", err)
	}
	e := &terminal{t: t, cluster: c, answers: []string{"no", "yes"}}
	for _, left := range []int{2, 1} {
		err := e.run("ceremony", "forget", "--identity", p.paths["alice"])
		if has := len(p.open(t, "alice").Shares()); has != left || (err == nil) != (left == 1) {
			t.Errorf("%d shares are left, want %d: %v", has, left, err)
		}
	}
	e.stderr.Reset()
	e.must("ceremony", "forget", "--identity", p.paths["bob"], "--backups-replaced")
	if !strings.Contains(e.stderr.String(), "--rehearse") || !strings.Contains(strings.Join(e.asked, " "), "rehearsed") {
		t.Errorf("no reminder of a rehearsal in %q, or in %q", &e.stderr, e.asked)
	}
	e.must("ceremony", "drill", "--identity", p.paths["alice"])
	if m, _ := c.state().Master(); !slices.ContainsFunc(m.Drills, func(d fsm.Drill) bool { return d.Custodian == "alice" }) {
		t.Errorf("drills: %v", m.Drills)
	}
}

// The signing key alone passes no drill: that is what somebody has who has lost his share.
func TestADrillNeedsTheShare(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	roster, _ := c.state().Roster()
	bobs, err := p.holders[1].Share(roster)
	if err != nil {
		t.Fatal(err)
	}
	id := vaulttest.Request()
	message := fsm.DrillMessage(roster, "alice", id)
	master, _ := c.state().Master()
	proof, _ := bobs.Prove(message, master.Commitments, int(master.Threshold))
	_, err = c.as(t, p.holders[0]).Drill(within(t), &vaultpb.DrillRequest{RequestId: string(id), Custodian: "alice", Proof: proof, Signature: p.holders[0].Sign(message)})
	if m, _ := c.state().Master(); err == nil || len(m.Drills) > 0 {
		t.Errorf("drills %v: %v", m.Drills, err)
	}
}

// TestTwoChangesAtOnce: everybody goes on with the ceremony that is his.
func TestTwoChangesAtOnce(t *testing.T) {
	c, p, dave := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol"), newPeople(t, "dave")
	start(t, c, 2, p)
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); err != nil {
		t.Fatal(err)
	}
	e := &terminal{t: t, cluster: c}
	card := filepath.Join(t.TempDir(), "dave.card")
	if err := os.WriteFile(card, []byte(ceremony.EncodePublic(dave.cards[0])), 0o600); err != nil {
		t.Fatal(err)
	}
	change := func(file string, more ...string) error {
		e.answers = []string{"yes"}
		return e.run(append([]string{"ceremony", "change-custodians", "--no-wait", "--identity", file}, more...)...)
	}
	first := e.must("ceremony", "change-custodians", "--no-wait", "--identity", p.paths["alice"], "--reason", "dave comes", "--add", card)["id"].(string)
	e.must("ceremony", "change-custodians", "--no-wait", "--identity", p.paths["bob"], "--reason", "three", "--threshold", "3")
	for _, file := range []string{p.paths["alice"], dave.paths["dave"]} {
		if err := change(file); err != nil || e.out["id"] != first {
			t.Errorf("%s: %v, in %v", file, err, e.out["id"])
		}
	}
	for want, flags := range map[string][]string{`for "dave comes"`: nil, "no open ceremony has an id": {"--ceremony", "zz"}} {
		if err := change(p.paths["carol"], flags...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if err := change(p.paths["carol"], "--ceremony", first[:8]); err != nil || e.out["id"] != first {
		t.Errorf("%v, in %v", err, e.out["id"])
	}
}

// TestNobodyVouchesForAStrangerUnderHisName: with his present file bob would see the same words as alice, and read them to her.
func TestNobodyVouchesForAStrangerUnderHisName(t *testing.T) {
	c, p, stranger := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol"), newPeople(t, "bob")
	start(t, c, 2, p)
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); err != nil {
		t.Fatal(err)
	}
	var said strings.Builder
	o, dial := quick(), func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) { return c.as(t, h), nil }
	o.NoWait = true
	begins := func(who int, change custodian.Change) error {
		_, err := custodian.ChangeShares(within(t), dial, p.holders[who:who+1], change, o, func(text string) { said.WriteString(text) })
		return err
	}
	if err := begins(0, custodian.Change{Reason: "a new laptop", Remove: []string{"bob"}, Add: stranger.cards}); err != nil {
		t.Fatal(err)
	}
	if err := begins(1, custodian.Change{}); !errors.Is(err, custodian.ErrShown) || !strings.Contains(err.Error(), "a card under your name") {
		t.Error(err)
	}
	if err := begins(2, custodian.Change{Reason: "three", Threshold: 3}); err != nil ||
		strings.Count(said.String(), "Warning: alice has started") != 1 {
		t.Errorf("%v: %s", err, said.String())
	}
}
