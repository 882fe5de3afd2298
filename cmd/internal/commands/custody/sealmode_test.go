package custody_test

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

const storesOnN3 = "seal: persistent stores the master key on n3"

// withPersistent returns a sealed cluster in which n3 has seal: persistent. If admitted is false, n3 is not in the roster.
func withPersistent(t *testing.T, admitted bool) (*cluster, *people) {
	t.Helper()
	c, p := newCluster(t, "n1", "n2"), newPeople(t, "alice", "bob")
	if !admitted {
		hold(t, c, 2, p)
	}
	c.Alter = func(cfg *vault.Config) { cfg.Seal = seal.Persistent }
	c.Join("n3")
	if admitted {
		hold(t, c, 2, p)
	}
	return c, p
}

// screen collects what a custodian is told and asked. answer is given to every question.
type screen struct {
	strings.Builder
	answer error
}

func (s *screen) say(text string) { s.WriteString(text + "\n") }

func (s *screen) options() custodian.Options {
	o := quick()
	o.Confirm = func(_ context.Context, question string) error {
		s.say(question)
		return s.answer
	}
	return o
}

func (s *screen) shows(t *testing.T, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(s.String(), text) {
			t.Errorf("the screen lacks %q:\n%s", text, s)
		}
	}
}

func TestACustodianIsAskedAboutAStoredMasterOnlyOnRequest(t *testing.T) {
	c, p := withPersistent(t, true)
	s := &screen{answer: errors.New("no")}
	asking := s.options()
	asking.ConfirmPersistent = true
	if _, err := custodian.Unseal(within(t), c.api, p.holders, asking, s.say); !errors.Is(err, s.answer) || len(c.given) > 0 {
		t.Errorf("after a no: %v, shares for %q", err, c.given)
	}
	s.shows(t, "seal mode: ceremony (n1, n2), persistent (n3)", storesOnN3, "agreed to store the master key on n3?")

	s.Reset()
	if _, err := custodian.Unseal(within(t), c.api, p.holders[:1], s.options(), s.say); err != nil {
		t.Errorf("a script with a terminal: %v", err)
	}
	s.shows(t, storesOnN3)

	s.answer = nil
	if _, err := custodian.Unseal(within(t), c.api, p.holders[1:], asking, nil); err != nil || !c.Node("n3").Seal.Holds() {
		t.Errorf("after a yes, n3 is sealed: %v", err)
	}
}

func TestAdmissionAndRotationShowThatANodeStoresTheMaster(t *testing.T) {
	c, p := withPersistent(t, false)
	c.views = func(_ []byte, r *vaultpb.GetViewsReply) { r.SealModes[0].Hsm, r.SealModes[1].Hsm = "Luna", "Luna" }
	const removesBoundary = "controls n3 (embedded token) can copy every key"
	s := &screen{}
	admission := custodian.RosterChange{Admit: []string{"n3"}, AcceptWeaker: true}
	if _, err := custodian.Roster(within(t), c.api, p.holders, admission, s.options(), nil); err != nil {
		t.Fatal(err)
	}
	s.shows(t, storesOnN3, removesBoundary)

	s = &screen{answer: errors.New("no")}
	dial := func(h *custodian.Holder) (vaultpb.CeremoniesClient, error) { return c.as(t, h), nil }
	rotation := custodian.Change{NewMaster: true, Reason: "routine"}
	if _, err := custodian.ChangeShares(within(t), dial, p.holders, rotation, s.options(), nil); !errors.Is(err, s.answer) {
		t.Fatal(err)
	}
	s.shows(t, storesOnN3, removesBoundary)
}

// TestAShareOpensOnlyUnderTheModeThatWasShown: n3 stated peers, and was restarted with persistent before the share arrived.
func TestAShareOpensOnlyUnderTheModeThatWasShown(t *testing.T) {
	c, p := withPersistent(t, true)
	c.views = func(nonce []byte, r *vaultpb.GetViewsReply) {
		digest := sha256.Sum256(ceremony.SealModeMessage(c.ID, nonce, "n3", "peers"))
		signature, err := c.Node("n3").Token.Identity().Sign(rand.Reader, digest[:], crypto.SHA256)
		if err != nil {
			t.Fatal(err)
		}
		r.SealModes[2] = &vaultpb.SealMode{Node: "n3", Mode: "peers", Signature: signature}
	}
	_, err := custodian.Unseal(within(t), c.api, p.holders, quick(), nil)
	if !errors.Is(err, custodian.ErrRefused) ||
		!strings.Contains(err.Error(), "given for seal: peers, but the node now has seal: persistent") {
		t.Errorf("the error is %v", err)
	}
	if c.Node("n3").Seal.Holds() || !c.Node("n2").Seal.Holds() {
		t.Error("n3 is unsealed, or n2 is not")
	}
}

// TestAModeWithoutItsSignatureIsNotBelieved also covers nodes of release 0.3, which state none, and the shares of its custodians.
func TestAModeWithoutItsSignatureIsNotBelieved(t *testing.T) {
	c, p := withPersistent(t, true)
	c.views = func(_ []byte, r *vaultpb.GetViewsReply) {
		r.SealModes[2].Mode = "peers"
		r.SealModes = r.SealModes[1:]
	}
	s := &screen{}
	if _, err := custodian.Unseal(within(t), c.api, p.holders, s.options(), s.say); err != nil || !c.Node("n1").Seal.Holds() {
		t.Errorf("n1 is sealed: %v", err)
	}
	s.shows(t, "seal mode: not reported, so possibly persistent (n1, n3), ceremony (n2)")
}
