package custody_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// says is the view that whoever has a node's identity key can sign.
func says(t *testing.T, c *cluster, key crypto.Signer, nonce []byte, v fsm.View) *vaultpb.NodeView {
	t.Helper()
	digest := sha256.Sum256(fsm.ViewMessage(c.ID, nonce, v))
	signature, err := key.Sign(rand.Reader, digest[:], crypto.SHA256)
	if err != nil {
		t.Fatal(err)
	}
	out := &vaultpb.NodeView{Node: string(v.Node), Index: v.Index, Roster: v.Roster[:], Signature: signature}
	for _, m := range v.Members {
		n := m.RosterNode
		out.Members = append(out.Members, &vaultpb.ViewMember{Leaving: m.Leaving, Node: &vaultpb.RosterNode{Id: string(n.ID), ExchangeKey: n.ExchangeKey, IdentityKey: n.IdentityKey}})
	}
	return out
}

// TestAStolenMachineGetsNoShare: n3 was removed. Whoever has it has its keys, and the state of a time when it was a member; custodians are led to it.
func TestAStolenMachineGetsNoShare(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	stolen, then := c.Node("n3").Token.Identity(), c.state().View("n3")
	then.Index = 1 << 60 // as if it were the newest
	c.remove(t, "n3")
	unseal := func() error {
		c.given = nil
		_, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
		return err
	}

	c.views = func(nonce []byte, r *vaultpb.GetViewsReply) {
		r.Views = []*vaultpb.NodeView{says(t, c, stolen, nonce, then)}
	}
	if err := unseal(); err == nil || !strings.Contains(err.Error(), "Only 1 of the 3 nodes") || len(c.given) > 0 {
		t.Errorf("it alone says that it is a member: %v, shares for %q", err, c.given)
	}
	c.views = func(nonce []byte, r *vaultpb.GetViewsReply) {
		r.Views = []*vaultpb.NodeView{says(t, c, stolen, nonce, then)}
		for _, id := range []fsm.NodeID{"n1", "n2"} {
			as := then
			as.Node = id
			r.Views = append(r.Views, says(t, c, stolen, nonce, as))
		}
	}
	if err := unseal(); err == nil || !strings.Contains(err.Error(), "Only 1 of the 3 nodes") || len(c.given) > 0 {
		t.Errorf("it speaks for the others: %v, shares for %q", err, c.given)
	}
	c.views = func(nonce []byte, r *vaultpb.GetViewsReply) {
		r.Views = append(r.Views[:1], says(t, c, stolen, nonce, then)) // it holds back what n2 says
	}
	if err := unseal(); err != nil || !slices.Equal(c.given, []string{"n1", "n2", "n1", "n2"}) {
		t.Errorf("it passes on what one other says, and has the highest index: %v, shares for %q", err, c.given)
	}
}

// TestOldAnswersAreRefused: those to another question, and those by a key that the roster has no more.
func TestOldAnswersAreRefused(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	unseal := func() error {
		c.given = nil
		_, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
		return err
	}
	var heard *vaultpb.GetViewsReply
	c.views = func(_ []byte, r *vaultpb.GetViewsReply) { heard = proto.CloneOf(r) }
	if err := unseal(); err != nil || len(heard.GetViews()) != 3 {
		t.Fatalf("%v, %v", heard, err)
	}
	c.views = func(_ []byte, r *vaultpb.GetViewsReply) { r.Views = heard.GetViews() }
	if err := unseal(); err == nil || !strings.Contains(err.Error(), "Only 0 of the 3 nodes") || len(c.given) > 0 {
		t.Errorf("the answers to an earlier question: %v, shares for %q", err, c.given)
	}

	c.views = nil
	former := c.Node("n3").Token.Identity()
	c.remove(t, "n3")
	now := c.Join("n3").Token.Identity()
	if _, err := custodian.Roster(within(t), c.api, p.holders, custodian.RosterChange{Admit: []string{"n3"}}, quick(), nil); err != nil {
		t.Fatal(err)
	}
	for key, want := range map[crypto.Signer]string{former: "Only 1 of the 3 nodes", now: ""} {
		c.views = func(nonce []byte, r *vaultpb.GetViewsReply) {
			r.Views = append(r.Views[:1], says(t, c, key, nonce, c.state().View("n3")))
		}
		if err := unseal(); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want) || len(c.given) > 0) {
			t.Errorf("%v, want %q; shares for %q", err, want, c.given)
		}
	}
}

// TestAnOlderRosterIsRefused for ever, once a custodian's program has seen a newer one; and one that nodes do not have in force at once.
func TestAnOlderRosterIsRefused(t *testing.T) {
	c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob", "carol")
	hold(t, c, 2, p)
	c.Join("n3")
	if _, err := custodian.Roster(within(t), c.api, p.holders[:2], custodian.RosterChange{Admit: []string{"n3"}}, quick(), nil); err != nil {
		t.Fatal(err)
	}
	if pins := p.open(t, "bob").Pins(); len(pins) != 1 || pins[0].Version != 2 {
		t.Errorf("bob signed last, and his file has %+v", pins)
	}
	c.chain = func(r *vaultpb.GetRostersReply) { r.Rosters = r.Rosters[:1] }
	unseal := func(who string) error {
		_, err := custodian.Unseal(within(t), c.api, []*custodian.Holder{p.open(t, who)}, quick(), nil)
		return err
	}
	if err := unseal("carol"); !errors.Is(err, custodian.ErrShown) || !strings.Contains(err.Error(), "is not the current one") {
		t.Errorf("nodes that have a newer one: %v", err)
	}
	c.views = func(nonce []byte, r *vaultpb.GetViewsReply) { // every node of the first roster was stolen since
		r.Views = nil
		for _, id := range []fsm.NodeID{"n1", "n2"} {
			then := c.state().View(id)
			then.Roster = fsm.RosterHash(c.state().Rosters()[0])
			r.Views = append(r.Views, says(t, c, c.Node(id).Token.Identity(), nonce, then))
		}
	}
	if err := unseal("bob"); !errors.Is(err, ceremony.ErrPin) || len(c.given) > 0 {
		t.Errorf("one who has seen the newer: %v, shares for %q", err, c.given)
	}
	if _, err := custodian.Roster(within(t), c.api, p.holders[:1], custodian.RosterChange{LeaveOut: []string{"n2"}}, quick(),
		nil); !errors.Is(err, ceremony.ErrPin) {
		t.Errorf("signing the next after an older one: %v", err)
	}
}

// TestGoingOnWithoutNodes: custodians say which nodes are down, and no others. Those get no share, and are named.
func TestGoingOnWithoutNodes(t *testing.T) {
	c, p := newCluster(t, "n1", "n2", "n3"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	c.Down("n2")
	c.Down("n3")
	o := quick()
	for _, without := range [][]string{nil, {"n2"}, {"n3", "n2", "n1"}, {"n9"}} {
		o.Without = without
		_, err := custodian.Unseal(within(t), c.api, p.holders, o, nil)
		if err == nil || !strings.Contains(err.Error(), "n2 (") || !strings.Contains(err.Error(), "n3 (") || len(c.given) > 0 {
			t.Errorf("without %q: %v, shares for %q", without, err, c.given)
		}
	}
	var question string
	asked := quick()
	asked.Confirm = func(_ context.Context, q string) error { question = q; return nil }
	o.Without = []string{"n3", "n2"}
	for _, o := range []custodian.Options{o, asked} {
		c.given = nil
		report, err := custodian.Unseal(within(t), c.api, p.holders, o, nil)
		if err != nil || !slices.Equal(c.given, []string{"n1", "n1"}) || len(report.Nodes) != 3 || !strings.Contains(report.Nodes[0].Reason, "gets no share") {
			t.Errorf("%+v, %v, shares for %q", report, err, c.given)
		}
	}
	if !strings.Contains(question, "Only 1 of the 3 nodes") {
		t.Errorf("asked was %q", question)
	}
}

// TestLeavingOutANode is what the custodians do before one is removed that the roster cannot spare.
func TestLeavingOutANode(t *testing.T) {
	c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	c.Join("n3")
	change := custodian.RosterChange{Admit: []string{"n3"}, LeaveOut: []string{"n2"}}
	if _, err := custodian.Roster(within(t), c.api, p.holders, change, quick(), nil); err != nil {
		t.Fatal(err)
	}
	if roster, _ := c.state().Roster(); len(roster.Nodes) != 2 || roster.Nodes[1].ID != "n3" {
		t.Errorf("the roster has %+v", roster.Nodes)
	}
	if _, err := custodian.Roster(within(t), c.api, p.holders, custodian.RosterChange{LeaveOut: []string{"n2"}}, quick(),
		nil); !errors.Is(err, custodian.ErrCeremony) {
		t.Errorf("leaving out who is not in it: %v", err)
	}
	c.remove(t, "n2")
}

// interrupted is Ctrl-C while the nodes are asked: the connection reports it as their silence.
type interrupted struct {
	vaultpb.CeremoniesClient
	cancel context.CancelFunc
}

func (i interrupted) GetViews(context.Context, *vaultpb.GetViewsRequest, ...grpc.CallOption) (*vaultpb.GetViewsReply, error) {
	i.cancel()
	return nil, kind.New(kind.Deadline, "the time allowed ended before the answer", nil)
}

func TestCtrlCIsNotBlamedOnTheNodes(t *testing.T) {
	c, p := newCluster(t, "n1"), newPeople(t, "alice", "bob")
	hold(t, c, 2, p)
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	_, err := custodian.Unseal(ctx, interrupted{c.api, cancel}, p.holders, quick(), nil)
	if !errors.Is(err, context.Canceled) || strings.Contains(err.Error(), "time allowed") {
		t.Errorf("%v", err)
	}
}
