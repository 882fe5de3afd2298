package custodian

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// hybridKeys are the nodes' ML-KEM keys as the called node shows them. ceremony.NodeKey verifies each before it is used.
type hybridKeys []*vaultpb.HybridKey

func (all hybridKeys) keyOf(n fsm.RosterNode, postQuantum bool) ([]byte, error) {
	var own fsm.HybridKey
	if i := slices.IndexFunc(all, func(h *vaultpb.HybridKey) bool { return h.GetNode() == string(n.ID) }); i >= 0 {
		own = fsm.HybridKey{Key: all[i].GetKey(), Signature: all[i].GetSignature()}
	}
	return ceremony.NodeKey(n, own, postQuantum)
}

// keyOf is what a share is encrypted to for a node. The commitments decide the form, because the share was verified against them.
func (s standing) keyOf(n fsm.RosterNode) ([]byte, error) {
	return s.hybrid.keyOf(n, ceremony.IsPostQuantum(s.master.GetCommitments()))
}

// awaitsKeys reports whether a node that answers has yet to publish its key, as one that has just joined.
func (s standing) awaitsKeys() bool {
	return slices.ContainsFunc(s.recipients(), func(n fsm.RosterNode) bool {
		_, err := s.keyOf(n)
		return err != nil && slices.ContainsFunc(s.views, func(v fsm.View) bool { return v.Node == n.ID })
	})
}

// leaveOutKeyless reports the nodes to which no share can be encrypted, so that the others get theirs.
func (u *unseal) leaveOutKeyless() {
	u.recipients = slices.DeleteFunc(u.recipients, func(n fsm.RosterNode) bool {
		_, err := u.standing.keyOf(n)
		if err != nil {
			u.note(NodeReport{Node: string(n.ID), Reason: "it has not published its post-quantum key, which it does when it runs and has a leader"})
		}
		return err != nil
	})
}

// dealerKey is what a contribution is encrypted to.
func (g *dealing) dealerKey(ctx context.Context, c fsm.Ceremony) ([]byte, error) {
	dealer, err := rosterNode(c.Roster, c.Dealer)
	if err != nil || !c.Hybrid() {
		return dealer.ExchangeKey, err
	}
	reply, err := persist(ctx, g.talk, g.api.GetRosters, &vaultpb.GetRostersRequest{})
	if err != nil {
		return nil, fmt.Errorf("reading the nodes' keys: %w", err)
	}
	return hybridKeys(reply.GetHybridKeys()).keyOf(dealer, true)
}

// sendRecipient sends a request together with the custodian's post-quantum recipient.
func (g *dealing) sendRecipient(ctx context.Context, c fsm.Ceremony, p *participant, in *vaultpb.CommitEntropyRequest) (err error) {
	if in.Recipient, err = p.HybridRecipient(); err != nil {
		return err
	}
	in.RecipientSignature = p.Sign(fsm.RecipientMessage(c.ID, c.Nonce, p.Name(), in.GetRecipient()))
	_, err = persist(ctx, g.talk, g.api.CommitEntropy, in)
	return err
}

// awaitShare returns the ceremony once its deal has a share for the custodian. A newcomer's is dealt when they have sent their recipient.
func (g *dealing) awaitShare(ctx context.Context, c fsm.Ceremony, p *participant) (fsm.Ceremony, error) {
	undealt := func() bool {
		return slices.ContainsFunc(c.CustodiansWithoutShare(), func(e fsm.EntropyCommitment) bool { return e.Custodian == p.Name() })
	}
	if c.Purpose != fsm.PurposeCustodians || !undealt() || !c.Deal.IsPostQuantum() {
		return c, nil
	}
	in := &vaultpb.CommitEntropyRequest{RequestId: p.commitRequest, Ceremony: string(c.ID), Custodian: string(p.Name())}
	if err := g.sendRecipient(ctx, c, p, in); err != nil {
		return c, fmt.Errorf("asking for the share: %w", err)
	}
	for looks := 0; undealt(); looks++ {
		if looks == maxLooks {
			g.say.sayf("waiting for node %s to deal the share of %s, %s", c.Dealer, p.Name(), TimeLeft(c, g.o.Now()))
		}
		if err := g.o.Pause(ctx); err != nil {
			return c, fmt.Errorf("waiting for the share; nothing is lost, and the same command resumes: %w", err)
		}
		shown, err := g.look(ctx)
		if err != nil {
			return c, err
		}
		if c = CeremonyOf(shown); c.Phase == fsm.PhaseAborted {
			return c, aborted(c)
		}
		if err := cmp.Or(g.unchanged(c), g.expired(c)); err != nil {
			return c, err
		}
	}
	return c, nil
}

// checkForm refuses a deal that is post-quantum only in part, or is classical where it must not be.
func (g *dealing) checkForm(c fsm.Ceremony, sealed []byte) error {
	want := c.Purpose != fsm.PurposeCustodians && c.Hybrid() || g.before != nil && ceremony.IsPostQuantum(g.before.master.GetCommitments())
	parts := []bool{c.Deal.IsPostQuantum(), ceremony.IsPostQuantum(c.Deal.Commitments), ceremony.SealedPostQuantum(sealed)}
	if slices.Contains(parts, !want) {
		return fmt.Errorf("%w: the commitments, the backup key and the share must all be %s, and one is not", ErrShown,
			map[bool]string{true: "post-quantum", false: "classical"}[want])
	}
	return nil
}

// ClassicalWarning is for the end of a ceremony whose new master key is not post-quantum. It is empty after any other. A commitment's
// signature does not cover the recipient, so a node could drop it, and the custodians must learn of that.
func ClassicalWarning(c fsm.Ceremony) string {
	classical := slices.ContainsFunc(c.Commitments, func(e fsm.EntropyCommitment) bool { return e.Recipient == "" })
	if !classical || c.Purpose == fsm.PurposeCustodians {
		return ""
	}
	return "Warning: the new master key is not post-quantum. Upgrade all nodes and the custodians' programs, and then rotate the " +
		"master key: conclave help rotate-master"
}

// rotationUndone warns that restoring the shares of a roster brings back a master key that the holder has seen replaced by a later dealing.
// It is empty if that dealing kept the master key.
func rotationUndone(who *ceremony.Identity, restored fsm.Roster, later fsm.CeremonyID) string {
	shares := who.Shares()
	i := slices.IndexFunc(shares, func(s ceremony.StoredShare) bool { return s.ClusterID == restored.ClusterID && s.Ceremony == later })
	if i < 0 || shares[i].Generation <= max(restored.Generation, 1) {
		return ""
	}
	form := ""
	if ceremony.SealedPostQuantum(shares[i].Sealed) && !who.PostQuantum(restored) {
		form = ", which is not post-quantum"
	}
	return fmt.Sprintf("Warning: the master key was rotated after this data was saved. The request restores the old shares of %s, and "+
		"the old master key%s. Rotate it "+
		"again immediately afterwards: conclave ceremony rotate-master.", CustodianNames(restored), form)
}
