package fsm_test

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func raisedTo3(t *testing.T) *stage {
	t.Helper()
	s := cluster(t, false)
	s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
	s.must(fsm.RaiseFeatureLevel{Level: 3, Nodes: s.levels(3)})
	return s
}

func withRecipient(open fsm.Ceremony, who string) fsm.CommitEntropy {
	c := commitment(open, who, "entropy")
	c.Recipient = "age1pq1" + who
	c.RecipientSignature = sign(who, fsm.RecipientMessage(open.ID, open.Nonce, c.Custodian, c.Recipient))
	return c
}

// consented opens a change, and gives it enough shares.
func (s *stage) consented(newMaster bool, names ...string) fsm.Ceremony {
	s.t.Helper()
	start := s.change(newMaster, 2, names...)
	s.by(custodian("ada"), fsm.CodeOK, start)
	for _, who := range []string{"ada", "bo"} {
		s.must(consent(s.ceremony(start.ID), who))
	}
	return s.ceremony(start.ID)
}

func dealOf(open fsm.Ceremony, postQuantum bool) fsm.PublishDeal {
	d := deal(open.Roster)
	if d.Generation = open.Roster.Generation; open.Purpose == fsm.PurposeRotation {
		d.Former, d.Rewrapper = []byte("former"), custodians("master")[0].SigningKey
	}
	if postQuantum {
		d.Backup, d.Commitments = make([]byte, fsm.HybridBackupKeySize), [][]byte{make([]byte, fsm.SecretCommitmentSize)}
		for range open.Roster.Custodians {
			d.Commitments = append(d.Commitments, make([]byte, fsm.ShareCommitmentSize))
		}
	}
	return fsm.PublishDeal{Ceremony: open.ID, Deal: d, Boot: "boot-1"}
}

// revealed takes a rotation to its deal. The custodians in old send no recipient.
func (s *stage) revealed(old ...string) fsm.Ceremony {
	s.t.Helper()
	names := []string{"ada", "bo", "cy"}
	open := s.consented(true, names...)
	for _, who := range slices.Backward(names) {
		if slices.Contains(old, who) {
			s.must(commitment(open, who, "entropy"))
		} else {
			s.must(withRecipient(open, who))
		}
	}
	for _, who := range names {
		s.must(fsm.RecordReveal{Ceremony: open.ID, Custodian: fsm.CustodianName(who), Matches: true, Boot: "boot-1"})
	}
	return open
}

func (s *stage) acknowledged(open fsm.Ceremony) fsm.Master {
	s.t.Helper()
	for _, who := range open.Roster.Custodians {
		s.must(acknowledgement(s.ceremony(open.ID), string(who.Name)))
	}
	m, _ := s.m.State().Master()
	return m
}

func postQuantumCluster(t *testing.T) (*stage, fsm.Master) {
	t.Helper()
	s := raisedTo3(t)
	open := s.revealed()
	s.turnsDown(dealOf(open, false), fsm.CodeInvalid, "backup key")
	s.turnsDown(changed(dealOf(open, true), func(c *fsm.PublishDeal) { c.Deal.Commitments = deal(open.Roster).Commitments }),
		fsm.CodeInvalid, "one commitment more")
	s.turnsDown(changed(dealOf(open, true), func(c *fsm.PublishDeal) { c.Deal.Commitments[2] = make([]byte, 49) }), fsm.CodeInvalid,
		"to a share")
	s.turnsDown(changed(dealOf(open, true), func(c *fsm.PublishDeal) { c.Deal.Shares = c.Deal.Shares[1:] }), fsm.CodeInvalid, "2 shares for 3")
	s.must(dealOf(open, true))
	if !s.ceremony(open.ID).Deal.IsPostQuantum() {
		t.Error("the deal is classical")
	}
	return s, s.acknowledged(open)
}

func TestARotationMakesTheMasterPostQuantum(t *testing.T) {
	_, m := postQuantumCluster(t)
	if !m.IsPostQuantum() || m.PostQuantumSince != m.Since || !slices.Equal(m.Recipients, []string{"age1pq1ada", "age1pq1bo", "age1pq1cy"}) {
		t.Errorf("post-quantum %t since %s, for %q", m.IsPostQuantum(), m.PostQuantumSince, m.Recipients)
	}
}

func TestACustodianWithAnOlderProgramKeepsTheMasterClassical(t *testing.T) {
	s := raisedTo3(t)
	open := s.revealed("bo")
	s.turnsDown(dealOf(open, true), fsm.CodeInvalid, "commitments")
	s.must(dealOf(open, false))
	if m := s.acknowledged(open); m.IsPostQuantum() || m.Recipients != nil || !m.PostQuantumSince.IsZero() {
		t.Errorf("%+v", m)
	}
}

func TestARecipientNeedsLevel3AndItsCustodiansSignature(t *testing.T) {
	s := cluster(t, false)
	open := s.consented(true, "ada", "bo", "cy")
	s.turnsDown(withRecipient(open, "ada"), fsm.CodeUnsupported, "feature level 3")
	s = raisedTo3(t)
	open = s.consented(true, "ada", "bo", "cy")
	s.turnsDown(changed(withRecipient(open, "ada"), func(c *fsm.CommitEntropy) { c.Recipient = "age1pq1eve" }), fsm.CodeDenied, "signature")
}

func TestANewcomerGetsAPostQuantumShareAfterTheDeal(t *testing.T) {
	s, before := postQuantumCluster(t)
	open := s.consented(false, "ada", "bo", "di")
	whole := dealOf(open, true)
	part := func(from, to int) fsm.PublishDeal {
		return changed(whole, func(c *fsm.PublishDeal) { c.Deal.Shares = c.Deal.Shares[from:to] })
	}
	s.turnsDown(dealOf(open, false), fsm.CodeInvalid, "backup key")
	s.turnsDown(withRecipient(open, "di"), fsm.CodeCeremony, "phase")
	s.must(part(0, 2))
	s.turnsDown(acknowledgement(s.ceremony(open.ID), "di"), fsm.CodeCeremony, "no share yet")
	s.turnsDown(commitment(open, "di", "entropy"), fsm.CodeUnsupported, "too old")
	s.must(withRecipient(open, "di"))
	s.must(withRecipient(open, "di"))
	if undealt := s.ceremony(open.ID).CustodiansWithoutShare(); len(undealt) != 1 || undealt[0].Recipient != "age1pq1di" {
		t.Errorf("without a share: %+v", undealt)
	}
	s.turnsDown(part(1, 3), fsm.CodeInvalid, "already has a share")
	s.turnsDown(changed(part(2, 3), func(c *fsm.PublishDeal) { c.Deal.Transcript[0]++ }), fsm.CodeInvalid, "not further shares")
	s.turnsDown(changed(part(2, 3), func(c *fsm.PublishDeal) { c.Boot = "boot-2" }), fsm.CodeConflict, "not the one")
	s.must(part(2, 3))
	s.turnsDown(part(2, 3), fsm.CodeCeremony, "phase")
	if m := s.acknowledged(open); m.PostQuantumSince != before.PostQuantumSince || m.Recipients[2] != "age1pq1di" {
		t.Errorf("post-quantum since %s, for %q", m.PostQuantumSince, m.Recipients)
	}
}

func TestANodePublishesOnlyAHybridKeyThatItHasSigned(t *testing.T) {
	s := raisedTo3(t)
	n := changed(node("n4"), func(n *fsm.Node) { n.IdentityKey = signingIdentity("n4") })
	s.admit(n)
	h := fsm.HybridKey{Key: make([]byte, 1184)}
	sum := sha256.Sum256(fsm.HybridKeyMessage(n.RosterNode(), h.Key))
	var err error
	if h.Signature, err = ecdsa.SignASN1(rand.Reader, signingKey("n4"), sum[:]); err != nil {
		t.Fatal(err)
	}
	s.turnsDown(fsm.PublishHybridKey{Node: "n4"}, fsm.CodeInvalid, "post-quantum key")
	s.turnsDown(fsm.PublishHybridKey{Node: "n2", Key: h}, fsm.CodeInvalid, "not signed")
	s.must(fsm.PublishHybridKey{Node: "n4", Key: h})
	if got, _ := s.m.State().Node("n4"); !got.Hybrid.SignedBy(n.RosterNode()) {
		t.Errorf("the state has %+v", got.Hybrid)
	}
}

func TestKeysAreExposedUntilTheFirstRewrapping(t *testing.T) {
	s, before := postQuantumCluster(t)
	for _, n := range []fsm.NodeID{"n1", "n2", "n3"} {
		s.must(s.opens(n, 2, false))
	}
	s.clock = s.clock.Add(time.Minute)
	first := fsm.RewrapKeys{Node: "n1", Generation: 2}
	first.Signature = sign("master", first.Message())
	s.must(first)
	if m, _ := s.m.State().Master(); m.PostQuantumSince.Sub(before.PostQuantumSince) < time.Minute {
		t.Errorf("post-quantum since %s, and the shares took effect at %s", m.PostQuantumSince, before.Since)
	}
}
