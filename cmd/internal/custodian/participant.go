package custodian

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// participant is one identity's place in it.
type participant struct {
	*Holder
	commitRequest, acknowledgeRequest string
	committed, revealed, acknowledged bool
	refused                           int // how often the dealing node did not take the contribution
}

func newParticipant(h *Holder) *participant {
	return &participant{Holder: h, commitRequest: newRequestID(), acknowledgeRequest: newRequestID()}
}

// EntryOf returns a custodian's commitment in a ceremony, if they have made one.
func EntryOf(c fsm.Ceremony, who fsm.CustodianName) (fsm.EntropyCommitment, bool) {
	i := slices.IndexFunc(c.Commitments, func(e fsm.EntropyCommitment) bool { return e.Custodian == who })
	if i < 0 {
		return fsm.EntropyCommitment{}, false
	}
	return c.Commitments[i], true
}

// goesOn says whether a custodian can take part with this file, or go on after an interruption: the share is in the file that was written then.
func (p *participant) goesOn(c fsm.Ceremony) error {
	if entry, _ := EntryOf(c, p.Name()); entry.Acknowledged {
		return p.holds(c)
	}
	return p.Writable()
}

// holds says whether the acknowledged share is in this file. It may be in a copy that is lost by now, and that must be said while the ceremony can still be ended.
func (p *participant) holds(c fsm.Ceremony) error {
	stored := func() bool {
		return slices.ContainsFunc(p.Shares(), func(s ceremony.StoredShare) bool { return s.Ceremony == c.ID })
	}
	if stored() {
		return nil
	}
	// The file may have it since it was opened, from another window.
	if err := p.change(func(*ceremony.Identity) error { return nil }); err != nil || stored() {
		return err
	}
	if c.Phase == fsm.PhaseDone {
		return fmt.Errorf("%w: the ceremony is over, but the share is in another copy of the identity file, not in %s. Find that copy; if "+
			"it is lost, the others can replace the share: conclave help custodians", ceremony.ErrNoShare, p.path)
	}
	return fmt.Errorf("%w: the share is stored and acknowledged, but in another copy of the identity file, not in %s. Use "+
		"that copy. If it is lost, so is the share: have %s abort the ceremony now: %s", ErrCeremony, p.path, opener(c),
		suggest.Command("conclave ceremony abort %s --reason TEXT", c.ID))
}

func (g *dealing) commit(ctx context.Context, c fsm.Ceremony, p *participant) error {
	if _, already := EntryOf(c, p.Name()); already || p.committed {
		return nil
	}
	entropy := p.Contribution(c.ID, c.Nonce)
	defer clear(entropy[:])
	commitment := ceremony.CommitEntropy(c.ID, c.Nonce, p.Name(), entropy)
	in := &vaultpb.CommitEntropyRequest{
		RequestId: p.commitRequest, Ceremony: string(c.ID), Custodian: string(p.Name()), Commitment: commitment[:],
		Signature: p.Sign(fsm.CommitmentMessage(c.ID, c.Nonce, p.Name(), commitment[:])),
	}
	if c.Purpose == fsm.PurposeGenesis {
		in.RosterSignature = p.Sign(fsm.RosterMessage(fsm.RosterHash(c.Roster)))
	}
	if err := g.sendRecipient(ctx, c, p, in); err != nil {
		return fmt.Errorf("committing: %w", err)
	}
	p.committed, g.acted = true, true
	g.say.sayf("%s agreed, and committed to a random contribution", p.Name())
	return nil
}

func (g *dealing) reveal(ctx context.Context, c fsm.Ceremony, p *participant) error {
	entry, committed := EntryOf(c, p.Name())
	if p.revealed || entry.Revealed {
		return nil
	}
	entropy := p.Contribution(c.ID, c.Nonce)
	defer clear(entropy[:])
	if err := ceremony.CheckEntropy(entry.Commitment, c.ID, c.Nonce, p.Name(), entropy[:]); !committed || err != nil {
		return fmt.Errorf("%w: the ceremony's commitment does not match this identity's", ErrShown)
	}
	key, err := g.dealerKey(ctx, c)
	if err != nil {
		return err
	}
	sealed, err := ceremony.SealToNode(key, ceremony.Info{
		ClusterID: c.Roster.ClusterID, Ceremony: c.ID, Node: c.Dealer, Custodian: p.Name(), Purpose: ceremony.PurposeEntropy,
	}, entropy[:])
	if err != nil {
		return err
	}
	in := &vaultpb.RevealEntropyRequest{Ceremony: string(c.ID), Custodian: string(p.Name()), Sealed: sealed}
	in.Signature = p.Sign(ceremony.RevealMessage(c.ID, c.Nonce, p.Name(), sealed))
	_, err = persist(ctx, g.talk, g.api.RevealEntropy, in)
	if kind.Of(err) == kind.Ceremony && p.refused < maxUnknown {
		p.refused++ // the node may have restarted and lost its part: it ends the ceremony in a moment, and the next look says so
		return nil
	}
	if err != nil {
		return fmt.Errorf("revealing to node %s: %w", c.Dealer, err)
	}
	p.revealed, g.acted = true, true
	g.say.sayf("%s sent the contribution, encrypted to node %s", p.Name(), c.Dealer)
	return nil
}

// acknowledge verifies and stores the share first: the acknowledgement is the custodian's word that it can open it later.
func (g *dealing) acknowledge(ctx context.Context, c fsm.Ceremony, p *participant) error {
	if p.acknowledged {
		return nil
	}
	if entry, _ := EntryOf(c, p.Name()); entry.Acknowledged {
		p.acknowledged = true
		return p.holds(c)
	}
	c, err := g.awaitShare(ctx, c, p)
	if err != nil {
		return err
	}
	share, err := g.checkDeal(c, p)
	if err == nil {
		err = p.change(func(id *ceremony.Identity) error { return g.store(id, share) })
		if err != nil && !errors.Is(err, ceremony.ErrShareHeld) && !errors.Is(err, ceremony.ErrIdentity) {
			return fmt.Errorf("the share is valid, but it is not stored, and not acknowledged: %w. The ceremony waits until %s; run this "+
				"command again", err, c.ExpiresAt)
		}
	}
	if err != nil {
		return fmt.Errorf("%w; the share is not acknowledged. Have %s abort the ceremony: %s", err, opener(c),
			suggest.Command("conclave ceremony abort %s --reason TEXT", c.ID))
	}
	in := &vaultpb.AcknowledgeShareRequest{
		RequestId: p.acknowledgeRequest, Ceremony: string(c.ID), Custodian: string(p.Name()),
		Signature: p.Sign(fsm.AcknowledgementMessage(c.ID, p.Name(), c.Deal.Transcript)),
	}
	if _, err = persist(ctx, g.talk, g.api.AcknowledgeShare, in); err != nil {
		return fmt.Errorf("acknowledging: %w", err)
	}
	p.acknowledged, g.acted = true, true
	g.say.sayf("%s verified and stored the share", p.Name())
	return nil
}

// store keeps a share. A newcomer pins the cluster with it: the fingerprint that he agreed to names the whole chain.
func (g *dealing) store(id *ceremony.Identity, share ceremony.StoredShare) error {
	if g.before != nil {
		share.Version = g.first.Roster.Version
		if err := id.PinRoster(share.ClusterID, fsm.RosterHash(g.before.chain[0])); err != nil {
			return err
		}
	}
	return id.StoreShare(share)
}

// checkDeal recomputes what the dealing node claims, opens and verifies the share, and returns it as the identity file stores it.
func (g *dealing) checkDeal(c fsm.Ceremony, p *participant) (ceremony.StoredShare, error) {
	var none ceremony.StoredShare
	if c.Deal == nil || c.Deal.Generation != max(c.Roster.Generation, 1) {
		return none, fmt.Errorf("%w: no shares were dealt", ErrShown)
	}
	// After an interruption the transcript that was fixed is no longer known here, and this fixes the one shown now.
	if err := g.fix(c); err != nil {
		return none, err
	}
	if ceremony.Transcript(c, c.Deal.Commitments, c.Deal.Backup) != c.Deal.Transcript {
		return none, fmt.Errorf("%w: the transcript of the dealt shares does not match the ceremony", ErrShown)
	}
	first := func(points [][]byte) []byte { return slices.Concat(points[:min(1, len(points))]...) } // the commitment to the secret
	if c.Purpose == fsm.PurposeCustodians && !bytes.Equal(first(c.Deal.Commitments), first(g.before.master.GetCommitments())) {
		return none, fmt.Errorf("%w: the shares do not belong to the current master key", ErrShown)
	}
	sealed, err := sealedFor(c, p.Name())
	if err != nil {
		return none, err
	}
	return ceremony.StoredShare{
		ClusterID: c.Roster.ClusterID, Generation: c.Deal.Generation, Ceremony: c.ID, Roster: fsm.RosterHash(c.Roster), Sealed: sealed,
	}, cmp.Or(verifyShare(c, p, sealed), g.checkForm(c, sealed))
}

func sealedFor(c fsm.Ceremony, who fsm.CustodianName) ([]byte, error) {
	i := slices.IndexFunc(c.Deal.Shares, func(s fsm.SealedShare) bool { return s.Custodian == who })
	if i < 0 {
		return nil, fmt.Errorf("%w: no share was dealt for %s", ErrShown, who)
	}
	return c.Deal.Shares[i].Ciphertext, nil
}

func verifyShare(c fsm.Ceremony, p *participant, sealed []byte) error {
	share, err := p.OpenShare(sealed, ceremony.Info{ClusterID: c.Roster.ClusterID, Ceremony: c.ID, Custodian: p.Name()})
	if err != nil {
		return err
	}
	defer share.Wipe()
	place, err := ceremony.Place(c.Roster, p.Name())
	if err != nil {
		return err
	}
	if share.Number != place {
		return fmt.Errorf("%w: share %d was dealt to slot %d", ErrShown, share.Number, place)
	}
	return share.Verify(c.Deal.Commitments, int(c.Roster.Threshold))
}
