package custody_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// people are the custodians of a test, each with a file.
type people struct {
	paths   map[string]string
	cards   []fsm.Custodian
	holders []*custodian.Holder
}

func newPeople(t *testing.T, names ...string) *people {
	t.Helper()
	p := &people{paths: map[string]string{}}
	for _, name := range names {
		id, err := ceremony.NewIdentity(name)
		if err != nil {
			t.Fatal(err)
		}
		p.paths[name] = filepath.Join(t.TempDir(), name)
		if err := id.Create(p.paths[name], nil); err != nil {
			t.Fatal(err)
		}
		p.cards = append(p.cards, id.Public())
		p.holders = append(p.holders, p.open(t, name))
	}
	return p
}

// open reads the identity's file anew, as another run of the program would.
func (p *people) open(t *testing.T, name string) *custodian.Holder {
	t.Helper()
	h, err := custodian.OpenHolder(p.paths[name], nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Wipe)
	return h
}

// quick waits for nothing: what a custodian waits for happens in other goroutines or in its own calls.
// Whoever is asked finds the fingerprints right, and knows of no node that is down.
func quick() custodian.Options {
	return custodian.Options{
		Pause: func(ctx context.Context) error { return ctx.Err() },
		Rows:  cli.Rows,
		Confirm: func(_ context.Context, question string) error {
			if !strings.Contains(question, "fingerprint") && !strings.Contains(question, "Words:") {
				return errors.New("no: " + question)
			}
			return nil
		},
	}
}

func within(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func start(t *testing.T, c *cluster, threshold uint32, p *people) *vaultpb.Ceremony {
	t.Helper()
	started, err := custodian.StartGenesis(within(t), c.api, custodian.Opening{Threshold: threshold, Custodians: p.cards, TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return started
}

func hold(t *testing.T, c *cluster, threshold uint32, p *people) {
	t.Helper()
	start(t, c, threshold, p)
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); err != nil {
		t.Fatal(err)
	}
}

// TestGenesisAndUnseal is the main story: three custodians in three programs, then two of them unseal every node.
func TestGenesisAndUnseal(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3"), newPeople(t, "alice", "bob", "carol")
	start(t, c, 2, p)
	c.outage.Store(5) // leaders change; nobody notices but for the progress
	var programs sync.WaitGroup
	for _, h := range p.holders {
		programs.Go(func() {
			done, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{h}, quick(), nil)
			if err != nil || done.GetPhase() != string(fsm.PhaseDone) {
				t.Errorf("%s: phase %s, %v", h.Name(), done.GetPhase(), err)
			}
		})
	}
	programs.Wait()

	var said []string
	tell := func(text string) { said = append(said, text) }
	first, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{p.open(t, "carol")}, quick(), tell)
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range first.Nodes {
		if n.Unsealed || n.Have != 1 || n.Need != 2 || n.Missing() != 1 {
			t.Errorf("after one share: %+v", n)
		}
	}
	if !strings.Contains(strings.Join(said, "\n"), "node n2 needs 1 more of 2 shares") {
		t.Errorf("it is not said what is missing: %q", said)
	}
	second, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{p.open(t, "alice")}, quick(), tell)
	if err != nil || second.Ceremony != first.Ceremony {
		t.Fatalf("ceremony %s after %s: %v", second.Ceremony, first.Ceremony, err)
	}
	for _, n := range c.Nodes() {
		if err := n.Seal.Ready(); err != nil {
			t.Errorf("node %s: %v", n.ID, err)
		}
	}
}

// An aborted genesis leaves nothing that stands in the way of the next one.
func TestGenesisAfterAnAbortedOne(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	started := start(t, c, 2, p)
	c.lie = dealing(func(d *vaultpb.Deal) { d.Shares[1].Ciphertext = []byte("damaged") })
	_, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil)
	if !errors.Is(err, ceremony.ErrOpen) || !strings.Contains(err.Error(), "custodian bob") || !strings.Contains(err.Error(), "ceremony abort "+started.GetId()) {
		t.Fatalf("a damaged share: %v", err)
	}
	if len(p.open(t, "bob").Shares()) != 0 {
		t.Error("bob stored what does not verify")
	}
	c.lie = nil
	c.Propose(fsm.AbortCeremony{Ceremony: fsm.CeremonyID(started.GetId()), Reason: "damaged share"})
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("taking part in an aborted one: %v", err)
	}
	hold(t, c, 2, p)
	report, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
	if err != nil || !report.Nodes[0].Unsealed {
		t.Errorf("%+v, %v", report, err)
	}
}

// dealing is a lie about a deal.
func dealing(lie func(*vaultpb.Deal)) func(*vaultpb.Ceremony) {
	return func(m *vaultpb.Ceremony) {
		if m.GetDeal() != nil {
			lie(m.GetDeal())
		}
	}
}

// What the dealing node may try at the deal, and what it must not get: an acknowledgement.
func TestGenesisRefusesBadDeals(t *testing.T) {
	for name, lie := range map[string]struct {
		deal func(*vaultpb.Deal)
		want error
	}{
		"transcript":  {func(d *vaultpb.Deal) { d.Transcript[0] ^= 1 }, custodian.ErrShown},
		"commitments": {func(d *vaultpb.Deal) { d.Commitments[1] = d.Commitments[0] }, custodian.ErrShown},
		"swapped": {func(d *vaultpb.Deal) {
			d.Shares[0].Ciphertext, d.Shares[1].Ciphertext = d.Shares[1].Ciphertext, d.Shares[0].Ciphertext
		}, ceremony.ErrOpen},
	} {
		t.Run(name, func(t *testing.T) {
			c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
			start(t, c, 2, p)
			c.lie = dealing(lie.deal)
			if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, lie.want) {
				t.Fatalf("%v, want %v", err, lie.want)
			}
			latest, _ := c.state().Ceremonies().Latest(fsm.PurposeGenesis)
			for _, e := range latest.Commitments {
				if e.Acknowledged {
					t.Errorf("%s acknowledged", e.Custodian)
				}
			}
		})
	}
}

// A consistent deal of wrong shares: the transcript is right, the share is not on the polynomial.
func TestGenesisRefusesAShareOffThePolynomial(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	started := start(t, c, 2, p)
	shares, _, err := ceremony.Deal(bytes.Repeat([]byte{1}, ceremony.SecretSize), 2, 2)
	if err != nil {
		t.Fatal(err)
	}
	other, err := ceremony.SealShareToCustodian(p.cards[0].Recipient, shares[0], ceremony.Info{ClusterID: c.ID, Ceremony: fsm.CeremonyID(started.GetId()), Custodian: "alice"})
	if err != nil {
		t.Fatal(err)
	}
	c.lie = dealing(func(d *vaultpb.Deal) { d.Shares[0].Ciphertext = other })
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, ceremony.ErrShare) {
		t.Fatal(err)
	}
}

func TestGenesisRefusesAChangingCeremony(t *testing.T) {
	for name, lie := range map[string]func(*cluster, *vaultpb.Ceremony){
		"nonce":  func(_ *cluster, m *vaultpb.Ceremony) { m.Nonce = make([]byte, 32) },
		"dealer": func(_ *cluster, m *vaultpb.Ceremony) { m.Dealer = "n2" },
		"node":   func(_ *cluster, m *vaultpb.Ceremony) { m.Roster.Nodes[0].ExchangeKey = make([]byte, 65) },
		"commitment": func(c *cluster, m *vaultpb.Ceremony) { // and the deal's transcript says the same
			if m.GetDeal() != nil {
				m.Commitments[1].Commitment = make([]byte, 32)
				dealt, _ := c.state().Ceremonies().Get(fsm.CeremonyID(m.GetId()))
				dealt.Commitments = slices.Clone(dealt.Commitments)
				dealt.Commitments[1].Commitment = make([]byte, 32)
				transcript := ceremony.Transcript(dealt, m.GetDeal().GetCommitments(), m.GetDeal().GetBackup())
				m.Deal.Transcript = transcript[:]
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob")
			start(t, c, 2, p)
			after := func(said string) {
				if strings.Contains(said, "committed") {
					c.lie = func(m *vaultpb.Ceremony) { lie(c, m) }
				}
			}
			if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), after); !errors.Is(err, custodian.ErrShown) {
				t.Fatal(err)
			}
		})
	}
}

func TestGenesisChecksTheRosterFirst(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	started := start(t, c, 2, p)
	stranger := newPeople(t, "alice")
	take := func(h *custodian.Holder, o custodian.Options) error {
		_, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{h}, o, nil)
		return err
	}
	if err := take(stranger.holders[0], quick()); !errors.Is(err, ceremony.ErrNotInRoster) {
		t.Errorf("same name, other keys: %v", err)
	}
	o := quick()
	o.Roster = strings.Repeat("0", 64)
	if err := take(p.holders[0], o); !errors.Is(err, custodian.ErrShown) {
		t.Errorf("another roster than agreed: %v", err)
	}
	open, _ := c.state().Ceremonies().Get(fsm.CeremonyID(started.GetId()))
	if len(open.Commitments) != 0 {
		t.Error("somebody committed")
	}
	c.lie = func(m *vaultpb.Ceremony) { m.Dealer = "elsewhere" }
	if err := take(p.holders[0], quick()); !errors.Is(err, custodian.ErrShown) {
		t.Errorf("a dealer outside the roster: %v", err)
	}
	c.lie = func(m *vaultpb.Ceremony) { m.Roster.Version = 2 }
	if err := take(p.holders[0], quick()); !errors.Is(err, custodian.ErrShown) {
		t.Errorf("no genesis roster: %v", err)
	}
}

func TestGenesisWithTheAgreedRoster(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	start(t, c, 2, p)
	open, _ := c.state().Ceremonies().Open(fsm.PurposeGenesis)
	hash := fsm.RosterHash(open.Roster)
	o := quick()
	o.Roster = strings.ToUpper(hex.EncodeToString(hash[:]))
	if _, err := custodian.Genesis(within(t), c.api, p.holders, o, nil); err != nil {
		t.Fatal(err)
	}
}

// A program that was interrupted after it committed finds its contribution again.
func TestGenesisInterruptedBeforeTheReveal(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	start(t, c, 2, p)
	ctx, cancel := context.WithCancel(within(t))
	o := quick()
	o.Pause = func(ctx context.Context) error { cancel(); return ctx.Err() }
	alice := []*custodian.Holder{p.holders[0]}
	if _, err := custodian.Genesis(ctx, c.api, alice, o, nil); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	done, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{p.open(t, "alice"), p.holders[1]}, quick(), nil)
	if err != nil || done.GetPhase() != string(fsm.PhaseDone) {
		t.Fatal(err)
	}
}

// TestNothingIsSignedBeforeAPersonAgrees: an administrator may have put cards of his own into the ceremony, or one in the place of somebody else's.
func TestNothingIsSignedBeforeAPersonAgrees(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "mallory")
	opened := start(t, c, 2, p)
	for doubt, mention := range map[string]string{"Nodes: n1": "conclave health", "mallory": "the right people"} {
		o, asked := quick(), ""
		o.Confirm = func(_ context.Context, question string) error {
			if asked = question; strings.Contains(question, doubt) {
				return errors.New("no")
			}
			return nil
		}
		if _, err := custodian.Genesis(within(t), c.api, p.holders[:1], o, nil); err == nil || !strings.Contains(asked, mention) {
			t.Errorf("asked %q, and went on with %v", asked, err)
		}
	}
	reply, err := c.api.GetCeremony(t.Context(), &vaultpb.GetCeremonyRequest{Id: opened.GetId()})
	if err != nil || len(reply.GetCeremony().GetCommitments()) != 0 {
		t.Errorf("%v, signed by %v", err, reply.GetCeremony().GetCommitments())
	}
}

func TestGenesisEndsWithTheCeremony(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	start(t, c, 2, p)
	o := quick()
	o.Now = func() time.Time { return time.Now().Add(2 * time.Hour) }
	_, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{p.holders[0]}, o, nil)
	if !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "without bob;") {
		t.Fatal(err)
	}
}

func TestUnsealNamesTheCustodianOfABadShare(t *testing.T) {
	c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	var report *custodian.UnsealReport
	var err error
	for i, node := range []string{"n1", "n2"} { // the node that is called refuses the call, the other one says so in its verdict
		c.give = func(in *vaultpb.SubmitShareRequest) {
			in.Shares[i].Sealed = []byte("damaged")
			var bundle []ceremony.NodeShare
			for _, s := range in.GetShares() {
				bundle = append(bundle, ceremony.NodeShare{Node: fsm.NodeID(s.GetNode()), Sealed: s.GetSealed()})
			}
			in.Signature = p.open(t, in.GetCustodian()).Sign(ceremony.BundleMessage(fsm.CeremonyID(in.GetCeremony()), fsm.CustodianName(in.GetCustodian()), bundle))
		}
		report, err = custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
		for _, who := range []string{"alice", "bob"} { // who has a turn although alice was refused
			if want := "the share of custodian " + who + " on node " + node; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, and not %q", err, want)
			}
		}
	}
	if !errors.Is(err, custodian.ErrRefused) || len(report.Nodes) != 2 || !report.Nodes[0].Unsealed || report.Nodes[1].Unsealed {
		t.Errorf("%+v, %v", report, err)
	}
}

func TestUnsealReportsNodesThatAreAway(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	c.Down("n2")
	report, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if !report.Nodes[0].Unsealed || report.Nodes[1].Unsealed || !strings.Contains(report.Nodes[1].Reason, "connection refused") {
		t.Errorf("%+v", report.Nodes)
	}
	// It comes back: the same flow unseals it while the other goes on.
	c.Up("n2")
	if report, err = custodian.Unseal(within(t), c.api, p.holders, quick(), nil); err != nil || !report.Nodes[1].Unsealed {
		t.Errorf("%+v, %v", report, err)
	}
}

// TestThePinIsTheRootOfTrust: alice's second file says that a cluster of this name began with other custodians.
func TestThePinIsTheRootOfTrust(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	if _, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("before a genesis: %v", err)
	}
	elsewhere := []*custodian.Holder{p.open(t, "alice")}
	if err := elsewhere[0].PinRoster(c.ID, [32]byte{1}); err != nil {
		t.Fatal(err)
	}
	start(t, c, 2, p)
	if _, err := custodian.Genesis(within(t), c.api, elsewhere, quick(), nil); !errors.Is(err, ceremony.ErrPin) {
		t.Errorf("a second genesis: %v", err)
	}
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); err != nil {
		t.Fatal(err)
	}
	if id := p.open(t, "alice"); len(id.Pins()) != 1 || len(id.Shares()) != 1 {
		t.Errorf("after it the file has %d pins and %d shares", len(id.Pins()), len(id.Shares()))
	}
	if report, err := custodian.Unseal(within(t), c.api, elsewhere, quick(), nil); !errors.Is(err, ceremony.ErrPin) || len(c.given) != 0 ||
		report.Ceremony != "" {
		t.Errorf("an unseal: %v, shares for %q", err, c.given)
	}
}

// A share that does not fit the master that the cluster shows is not given away.
func TestUnsealChecksTheShareFirst(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	for name, lie := range map[string]struct {
		master func(*vaultpb.Master)
		want   error
	}{
		"commitments": {func(m *vaultpb.Master) { m.Commitments[1] = m.Commitments[0] }, custodian.ErrShown},
		"threshold":   {func(m *vaultpb.Master) { m.Threshold = 1 }, custodian.ErrShown},
	} {
		c.master = lie.master
		if _, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, lie.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if len(c.given) != 0 {
		t.Error("a share was given")
	}
}

func TestRosterAdmitsANode(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	c.Join("n2")
	admit := func(who string, names ...string) (*vaultpb.Ceremony, error) {
		return custodian.Roster(within(t), c.api, []*custodian.Holder{p.open(t, who)}, custodian.RosterChange{Admit: names}, quick(), nil)
	}
	if _, err := admit("alice", "n9"); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("a node that is not there: %v", err)
	}
	if _, err := admit("alice", "n1"); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("a node that is in the roster: %v", err)
	}
	open, err := admit("alice", "n2")
	if err != nil || open.GetPhase() != string(fsm.PhaseSign) {
		t.Fatalf("phase %s, %v", open.GetPhase(), err)
	}
	c.Join("n3")
	if _, err := admit("bob", "n3"); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("signing another roster than asked for: %v", err)
	}
	done, err := admit("bob", "n2")
	if err != nil || done.GetPhase() != string(fsm.PhaseDone) || done.GetId() != open.GetId() {
		t.Fatalf("phase %s, %v", done.GetPhase(), err)
	}
	report, err := custodian.Unseal(within(t), c.api, p.holders[:2], quick(), nil)
	if err != nil || len(report.Nodes) != 3 || !report.Nodes[1].Unsealed || !report.Nodes[2].Unsealed {
		t.Errorf("%+v, %v", report, err)
	}
	if slices.Contains(c.given, "n3") || !strings.Contains(report.Nodes[0].Reason, "ceremony roster --admit n3") {
		t.Errorf("shares for %q; the node outside the roster is said to be %+v", c.given, report.Nodes[0])
	}
}

// TestAReplacedNode: one that was removed gets nothing, and its successor of the same name is named, with what helps, before a share goes out. Nobody's
// share is blamed, and the custodians can sign a roster again.
func TestAReplacedNode(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3", "n4", "n5"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	c.remove(t, "n2")
	c.remove(t, "n3")
	c.Join("n3")
	var said []string
	report, err := custodian.Unseal(within(t), c.api, p.holders[:2], quick(), func(text string) { said = append(said, text) })
	if err != nil || len(report.Nodes) != 4 || !report.Nodes[1].Unsealed {
		t.Fatalf("%+v, %v", report, err)
	}
	if len(said) == 0 || !strings.Contains(said[0], "node n3: it was removed and joined again") ||
		!strings.Contains(said[0], "ceremony roster --admit n3") {
		t.Errorf("first is said %q", said)
	}
	unsealed, _ := c.state().Ceremonies().Latest(fsm.PurposeUnseal)
	for _, v := range unsealed.Verdicts {
		if v.Node == "n2" || v.Node == "n3" || !v.Accepted {
			t.Errorf("the minutes have %+v", v)
		}
	}
	if unsealed.Phase != fsm.PhaseDone {
		t.Errorf("the ceremony waits in phase %s for who gets no share", unsealed.Phase)
	}
	if !slices.Equal(c.given, []string{"n1", "n4", "n5", "n1", "n4", "n5"}) {
		t.Errorf("shares for %q, but n2 and n3 are not in the roster and in the cluster", c.given)
	}
	if _, err := custodian.Roster(within(t), c.api, p.holders[:2], custodian.RosterChange{Admit: []string{"n3"}}, quick(), nil); err != nil {
		t.Fatal(err)
	}
	c.KeyOf("n3", true) // quick() does not wait for a node to publish its key
	roster, _ := c.state().Roster()
	if report, err = custodian.Unseal(within(t), c.api, p.holders[:2], quick(), nil); err != nil || c.Node("n3").Seal.Ready() != nil ||
		len(roster.Nodes) != 4 {
		t.Errorf("%d nodes in the next roster; %+v, %v", len(roster.Nodes), report, err)
	}
	c.Join("n6")
	c.remove(t, "n3")
	if _, err := custodian.Roster(within(t), c.api, p.holders[1:], custodian.RosterChange{}, quick(), nil); err == nil ||
		!strings.Contains(err.Error(), "Leaving the roster: n3") {
		t.Errorf("signed without a question: %v", err)
	}
	script := quick()
	script.Script = true
	if _, err := custodian.Roster(within(t), c.api, p.holders[1:], custodian.RosterChange{}, script, nil); err != nil {
		t.Errorf("a roster without who left: %v", err)
	}
	if roster, _ := c.state().Roster(); len(roster.Nodes) != 3 {
		t.Errorf("the roster has %d nodes", len(roster.Nodes))
	}
}

func TestStartGenesisChecksWhatWasStarted(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	c.lie = func(m *vaultpb.Ceremony) { m.Roster.Threshold = 1 }
	if _, err := custodian.StartGenesis(within(t), c.api, custodian.Opening{Threshold: 2, Custodians: p.cards}); !errors.Is(err,
		custodian.ErrShown) {
		t.Fatal(err)
	}
}

// rows is how many lines a text takes on a terminal of 80 columns.
func rows(text string) (n int) {
	for line := range strings.SplitSeq(text, "\n") {
		n += 1 + len(line)/80
	}
	return n
}

func TestTheQuestionHasWhatCounts(t *testing.T) {
	for _, size := range []int{3, fsm.MaxCustodians} {
		var names []string
		for i := range size {
			names = append(names, fmt.Sprint("person", i))
		}
		c, p := newCluster(t, "n1", "n2", "n3", "n4"), newPeople(t, names...)
		for i := range p.cards {
			p.cards[i].Declared = fsm.Declaration{Person: fmt.Sprint("Full Name ", i), Organisation: strings.Repeat("Example ", 7) + "Ltd"}
		}
		words := custodian.Words(start(t, c, 2, p), "\n  ")
		var asked, said strings.Builder
		o, last := quick(), ""
		o.Confirm = func(_ context.Context, question string) error {
			if asked.WriteString(question); rows(question) > 22 { // one more is for the answer, and one for the line break after it
				t.Errorf("%d rows:\n%s", rows(question), question)
			}
			if last = question; strings.Contains(question, words) {
				return errors.New("no")
			}
			return nil
		}
		if _, err := custodian.Genesis(within(t), c.api, p.holders[:1], o, func(text string) { said.WriteString(text) }); err == nil {
			t.Fatal("it went on after a no")
		}
		for _, want := range append(names, "any 2 of them", "n1, n2, n3, n4") {
			if !strings.Contains(last, want) {
				t.Errorf("no %q in the last question:\n%s", want, last)
			}
		}
		if n := strings.Count(asked.String(), "Full Name"); n != size || strings.Contains(said.String(), words) {
			t.Errorf("%d of %d cards were shown; outside the questions: %s", n, size, said.String())
		}
	}
}

// TestACardThatWasChangedOnItsWay: an administrator hides that two custodians report to him.
func TestACardThatWasChangedOnItsWay(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	if err := p.holders[0].Declare(fsm.Declaration{Person: "Alice Adams", Superior: "Mallory"}); err != nil {
		t.Fatal(err)
	}
	start(t, c, 2, p)
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, custodian.ErrShown) ||
		!strings.Contains(err.Error(), "card of alice") {
		t.Error(err)
	}
}

// TestAllAreNeeded is said to those who sign, too, and not only to who opened the ceremony.
func TestAllAreNeeded(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	start(t, c, 2, p)
	o, last := quick(), ""
	o.Confirm = func(_ context.Context, question string) error { last = question; return nil }
	if _, err := custodian.Genesis(within(t), c.api, p.holders, o, nil); err != nil || !strings.Contains(last, "all 2 are needed") ||
		!strings.Contains(last, "every key is lost permanently") {
		t.Errorf("%v, asked:\n%s", err, last)
	}
}

// TestTheCeremonyEndsDuringAQuestion: an administrator aborts the ceremony, and opens another with a card of his own in the place of carol's. She is told while she thinks, and if she was faster
// with her yes, it counts for nothing.
func TestTheCeremonyEndsDuringAQuestion(t *testing.T) {
	for name, answer := range map[string]func(context.Context) error{
		"while she thinks": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
		"after her yes":    func(context.Context) error { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			c, p, impostor := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol"), newPeople(t, "carol")
			first := start(t, c, 2, p)
			o := quick()
			o.Confirm = func(ctx context.Context, question string) error {
				c.Propose(fsm.AbortCeremony{Ceremony: fsm.CeremonyID(first.GetId()), Reason: "a slip"})
				p.cards[2] = impostor.cards[0]
				start(t, c, 2, p)
				return answer(ctx)
			}
			_, err := custodian.Genesis(within(t), c.api, p.holders[2:], o, nil)
			if !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "ended while you were asked about it: a slip") {
				t.Fatal(err)
			}
			if latest, _ := c.state().Ceremonies().Latest(fsm.PurposeGenesis); len(latest.Commitments) != 0 {
				t.Error("she signed the other one")
			}
		})
	}
}

// TestTheRosterCeremonyEndsDuringAQuestion: what another custodian has ended is not begun again by a yes to the question of before.
func TestTheRosterCeremonyEndsDuringAQuestion(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	c.Join("n2")
	admit := func(who int, o custodian.Options) error {
		_, err := custodian.Roster(within(t), c.api, p.holders[who:who+1], custodian.RosterChange{Admit: []string{"n2"}}, o, nil)
		return err
	}
	if err := admit(0, quick()); err != nil {
		t.Fatal(err)
	}
	o := quick()
	o.Confirm = func(_ context.Context, question string) error {
		for _, want := range []string{"version 2", "n1, n2", "alice, bob, carol", "any 2"} {
			if !strings.Contains(question, want) || rows(question) > 22 {
				t.Errorf("no %q, or too much, in\n%s", want, question)
			}
		}
		return c.end(t, p.holders[0], fsm.PurposeRoster, "n2 was stolen")
	}
	if err := admit(1, o); !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "n2 was stolen") {
		t.Error(err)
	}
	if _, open := c.state().Ceremonies().Open(fsm.PurposeRoster); open {
		t.Error("the change is proposed again")
	}
}

// spoilt begins a ceremony that stands still when alice, and nobody else, has stored and acknowledged her share. It returns a copy of her file from before, and one from now.
func spoilt(t *testing.T, c *cluster, p *people) (id string, before, after *custodian.Holder) {
	t.Helper()
	copyOf := func(name string) *custodian.Holder {
		text, err := os.ReadFile(p.paths["alice"])
		if err != nil {
			t.Fatal(err)
		}
		p.paths[name] = filepath.Join(t.TempDir(), name)
		writeFile(t, p.paths[name], string(text), 0o600)
		return p.open(t, name)
	}
	id = start(t, c, 2, p).GetId()
	before = copyOf("alice.before")
	c.lie = dealing(func(d *vaultpb.Deal) { d.Shares[1].Ciphertext = []byte("damaged") })
	if _, err := custodian.Genesis(within(t), c.api, p.holders, quick(), nil); !errors.Is(err, ceremony.ErrOpen) {
		t.Fatalf("a damaged share for bob: %v", err)
	}
	c.lie = nil
	return id, before, copyOf("alice.after")
}

// TestTheShareIsInAnotherFile is said while the ceremony can still be ended: once the master is in force nobody replaces the share.
func TestTheShareIsInAnotherFile(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	id, before, after := spoilt(t, c, p)
	o := quick()
	o.Confirm = func(_ context.Context, question string) error {
		t.Errorf("asked for nothing: %s", question)
		return nil
	}
	_, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{before}, o, nil)
	if !errors.Is(err, custodian.ErrCeremony) || !strings.Contains(err.Error(), "in another copy of the identity file") ||
		!strings.Contains(err.Error(), "now: conclave ceremony abort "+id) {
		t.Errorf("a copy from before the ceremony: %v", err)
	}
	if _, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{after, p.open(t, "bob")}, quick(), nil); err != nil {
		t.Errorf("a copy that has the share: %v", err)
	}
}

// TestUnsealWithACopyFromAnAbortedCeremony: that is the officer's mix-up, and not the node's fault.
func TestUnsealWithACopyFromAnAbortedCeremony(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	id, _, old := spoilt(t, c, p)
	c.Propose(fsm.AbortCeremony{Ceremony: fsm.CeremonyID(id), Reason: "damaged share"})
	hold(t, c, 2, p)
	_, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{old}, quick(), nil)
	if errors.Is(err, custodian.ErrShown) || !errors.Is(err, ceremony.ErrNoShare) || !strings.Contains(err.Error(), "use a later copy") {
		t.Errorf("%v", err)
	}
	if len(c.given) != 0 {
		t.Error("the share was given")
	}
	if _, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{old}, quick(), nil); !errors.Is(err, ceremony.ErrNoShare) ||
		!strings.Contains(err.Error(), "the others can replace the share") {
		t.Errorf("taking part with that copy when all is done: %v", err)
	}
}

// TestAnIdentityThatCannotBeWritten is noticed before people are asked, and before anything is dealt. If it comes later, the same command goes on.
func TestAnIdentityThatCannotBeWritten(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	start(t, c, 2, p)
	taken := filepath.Join(filepath.Dir(p.paths["bob"]), ".bob.new") // where the next content would be written; root may write everywhere else
	block := func() {
		if err := os.MkdirAll(taken, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	free := func() {
		if err := os.Remove(taken); err != nil {
			t.Fatal(err)
		}
	}
	says := func(when string, err error, want ...string) {
		t.Helper()
		for _, w := range append(want, "copy it to a writable location") {
			if err == nil || !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %v, and not %q", when, err, w)
			}
		}
		if err != nil && strings.Contains(err.Error(), "ceremony abort") {
			t.Errorf("%s: aborting is no help: %v", when, err)
		}
	}
	block()
	o := quick()
	o.Confirm = func(_ context.Context, question string) error {
		t.Errorf("asked for nothing: %s", question)
		return nil
	}
	_, err := custodian.Genesis(within(t), c.api, p.holders, o, nil)
	says("before the ceremony", err)
	free()
	_, err = custodian.Genesis(within(t), c.api, p.holders, quick(), func(said string) {
		if strings.Contains(said, "sent the contribution") {
			block()
		}
	})
	says("after the deal", err, "run this command again")
	free()
	if _, err := custodian.Genesis(within(t), c.api, []*custodian.Holder{p.open(t, "alice"), p.open(t, "bob")}, quick(), nil); err != nil {
		t.Fatalf("once it can be written: %v", err)
	}
	old := p.open(t, "bob")
	c.Join("n2")
	if _, err := custodian.Roster(within(t), c.api, []*custodian.Holder{p.open(t, "alice"), p.open(t, "bob")},
		custodian.RosterChange{Admit: []string{"n2"}}, quick(), nil); err != nil {
		t.Fatal(err)
	}
	block()
	_, err = custodian.Unseal(within(t), c.api, []*custodian.Holder{old}, quick(), nil)
	says("an unseal after a new roster", err)
}

// TestTheDealingNodeRestarts: it refuses the contributions first, and ends the ceremony a moment later. Custodians read why it ended.
func TestTheDealingNodeRestarts(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	id := fsm.CeremonyID(start(t, c, 2, p).GetId())
	refused := false
	c.refuse = func(method string) error {
		if strings.HasSuffix(method, "RevealEntropy") {
			refused = true
			return kind.New(kind.Ceremony, "the ceremony does not allow it", nil)
		}
		return nil
	}
	o := quick()
	o.Pause = func(ctx context.Context) error {
		if open, _ := c.state().Ceremonies().Get(id); refused && open.Phase == fsm.PhaseReveal {
			c.Propose(fsm.AbortCeremony{Ceremony: id, Reason: "the dealing node n1 lost its part"})
		}
		return ctx.Err()
	}
	_, err := custodian.Genesis(within(t), c.api, p.holders, o, nil)
	if !errors.Is(err, custodian.ErrCeremony) ||
		!strings.Contains(err.Error(), "the dealing node n1 lost its part (says ada); an administrator can open another one") {
		t.Error(err)
	}
}

// TestNobodyOpensAFormerCluster: who has signed that the cluster goes on elsewhere gives its former nodes no share, when somebody has switched them on again.
func TestNobodyOpensAFormerCluster(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	alice := p.open(t, "alice")
	genesis, _ := alice.Pinned(c.ID)
	if err := alice.Agree(c.ID, genesis, [32]byte{1}, "n9"); err != nil {
		t.Fatal(err)
	}
	_, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{alice}, quick(), nil)
	if !errors.Is(err, custodian.ErrShown) || !strings.Contains(err.Error(), "continue on node n9") {
		t.Errorf("former nodes: %v", err)
	}
	if n, _ := c.state().Node("n1"); n.UnsealedAt != 0 {
		t.Error("it is unsealed")
	}
}
