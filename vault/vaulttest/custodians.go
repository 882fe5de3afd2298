package vaulttest

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Threshold is how many of a cluster's three custodians unseal it.
const Threshold = 2

// Genesis makes three custodians, alice, bob and carol, who hold the ceremony. The master is in force when it returns, and all nodes are sealed.
func (c *Cluster) Genesis() {
	c.t.Helper()
	v, ctx := c.started[0], c.t.Context()
	var cards []fsm.Custodian
	for _, name := range []string{"alice", "bob", "carol"} {
		who, err := ceremony.NewIdentity(name)
		c.must(err)
		c.Custodians, cards = append(c.Custodians, who), append(cards, who.Public())
	}
	open, _, err := v.Seal.StartGenesis(ctx, c.Admin, Request(), Threshold, cards, 0, "")
	c.must(err)
	entropy := make([][ceremony.EntropySize]byte, len(c.Custodians))
	for i, who := range c.Custodians {
		_, _ = rand.Read(entropy[i][:]) // never fails
		commitment := ceremony.CommitEntropy(open.ID, open.Nonce, who.Name(), entropy[i])
		recipient, err := who.HybridRecipient()
		c.must(err)
		open, _, err = v.Seal.Commit(ctx, c.Admin, Request(), fsm.CommitEntropy{
			Recipient: recipient, RecipientSignature: who.Sign(fsm.RecipientMessage(open.ID, open.Nonce, who.Name(), recipient)),
			Ceremony: open.ID, Custodian: who.Name(), Commitment: commitment[:],
			Signature:       who.Sign(fsm.CommitmentMessage(open.ID, open.Nonce, who.Name(), commitment[:])),
			RosterSignature: who.Sign(fsm.RosterMessage(fsm.RosterHash(open.Roster))),
		})
		c.must(err)
	}
	for i, who := range c.Custodians {
		sealed, err := ceremony.SealToNode(c.KeyOf(v.ID, open.Hybrid()), ceremony.Info{
			ClusterID: c.ID, Ceremony: open.ID, Node: v.ID, Custodian: who.Name(), Purpose: ceremony.PurposeEntropy,
		}, entropy[i][:])
		c.must(err)
		_, _, err = v.Seal.RevealEntropy(ctx, c.Admin, open.ID, who.Name(), sealed, who.Sign(ceremony.RevealMessage(open.ID, open.Nonce, who.Name(), sealed)))
		c.must(err)
	}
	c.await(func(s *fsm.State) bool { open, _ = s.Ceremonies().Get(open.ID); return open.Deal != nil })
	for _, who := range c.Custodians {
		at := slices.IndexFunc(open.Deal.Shares, func(d fsm.SealedShare) bool { return d.Custodian == who.Name() })
		c.must(who.StoreShare(ceremony.StoredShare{
			ClusterID: c.ID, Generation: open.Deal.Generation, Ceremony: open.ID, Roster: fsm.RosterHash(open.Roster), Sealed: open.Deal.Shares[at].Ciphertext,
		}))
		_, _, err := v.Seal.OrderCeremony(ctx, c.Admin, Request(), fsm.AcknowledgeShare{
			Ceremony: open.ID, Custodian: who.Name(), Signature: who.Sign(fsm.AcknowledgementMessage(open.ID, who.Name(), open.Deal.Transcript)),
		})
		c.must(err)
	}
}

// KeyOf is what a value for a member is encrypted to. It waits until the node has published its post-quantum key.
func (c *Cluster) KeyOf(id fsm.NodeID, postQuantum bool) (key []byte) {
	c.t.Helper()
	c.await(func(s *fsm.State) bool {
		n, _ := s.Node(id)
		key, _ = ceremony.NodeKey(n.RosterNode(), n.Hybrid, postQuantum)
		return key != nil
	})
	return key
}

// Unseal gives as many shares as are needed to every node of the roster that can be reached.
func (c *Cluster) Unseal() {
	c.t.Helper()
	v, ctx := c.started[0], c.t.Context()
	nonce := make([]byte, 32)
	_, _ = rand.Read(nonce) // never fails
	first := c.Custodians[0]
	open, _, err := v.Seal.StartUnseal(ctx, c.Admin, Request(), first.Name(), nonce, first.Sign(fsm.UnsealRequestMessage(c.ID, first.Name(), nonce)))
	c.must(err)
	roster, _ := v.Replica.State().Roster()
	for _, who := range c.Custodians[:Threshold] {
		share, err := who.Share(roster)
		c.must(err)
		var bundle []ceremony.NodeShare
		for _, n := range roster.Nodes {
			if !v.Replica.State().GetsShares(n) {
				continue
			}
			sealed, err := ceremony.SealToNode(c.KeyOf(n.ID, who.PostQuantum(roster)), ceremony.Info{
				ClusterID: c.ID, Ceremony: open.ID, Node: n.ID, Custodian: who.Name(), Purpose: ceremony.PurposeShare,
			}, share.Encode())
			c.must(err)
			bundle = append(bundle, ceremony.NodeShare{Node: n.ID, Sealed: sealed})
		}
		submit := func() error {
			_, err := v.Seal.SubmitShare(ctx, c.Admin, open.ID, who.Name(), bundle, who.Sign(ceremony.BundleMessage(open.ID, who.Name(), bundle)))
			return err
		}
		c.must(submit())
		if c.Overhear != nil {
			c.Overhear(submit)
		}
	}
	c.must(v.Seal.Ready())
	c.Certified()
}

// Enrol has the custodians put every present member into the roster, as after a node was replaced.
func (c *Cluster) Enrol() {
	c.t.Helper()
	v, ctx := c.started[0], c.t.Context()
	next, _ := v.Replica.State().Roster()
	next.Version, next.Previous, next.Nodes, next.Signatures = next.Version+1, fsm.RosterHash(next), v.Replica.State().Eligible(), nil
	message := fsm.RosterMessage(fsm.RosterHash(next))
	first := c.Custodians[0]
	open, _, err := v.Seal.StartRoster(ctx, c.Admin, Request(), next, first.Name(), first.Sign(message))
	c.must(err)
	for _, who := range c.Custodians[1:Threshold] {
		_, _, err := v.Seal.OrderCeremony(ctx, c.Admin, Request(), fsm.SignRoster{Ceremony: open.ID, Custodian: who.Name(), Signature: who.Sign(message)})
		c.must(err)
	}
	c.Certified()
}

// Certified waits until the authority in force has signed for every node that can be reached.
func (c *Cluster) Certified() {
	c.t.Helper()
	c.await(c.certified)
}

// certified: the cluster has an authority of its own, and every node that can be reached has its certificate.
func (c *Cluster) certified(s *fsm.State) bool {
	authority, err := x509.ParseCertificate(s.Cluster().Authority.Certificate)
	c.must(err)
	return s.Cluster().Authority.Key != "" && !slices.ContainsFunc(c.Nodes(), func(n *Node) bool {
		record, _ := s.Node(n.ID)
		cert, err := x509.ParseCertificate(record.Certificate)
		return n.state() == connected && control.Trusted(s, n.ID) && (err != nil || cert.CheckSignatureFrom(authority) != nil)
	})
}

// await waits for what the leader does by itself.
func (c *Cluster) await(ok func(*fsm.State) bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	_, err := c.started[0].Replica.WaitFor(ctx, ok)
	c.must(err)
}

// BackupKey is what the custodians' shares lead to when they open a backup.
func (c *Cluster) BackupKey() *ceremony.BackupIdentity {
	c.t.Helper()
	m, _ := c.started[0].Replica.State().Master()
	roster, _ := c.started[0].Replica.State().Roster()
	var shares []ceremony.Share
	for _, who := range c.Custodians[:Threshold] {
		share, err := who.Share(roster)
		c.must(err)
		shares = append(shares, share)
	}
	secret, err := ceremony.Combine(shares, m.Commitments, Threshold)
	c.must(err)
	key, err := ceremony.BackupKey(secret, c.ID, m.Generation, m.IsPostQuantum())
	c.must(err)
	return key
}
