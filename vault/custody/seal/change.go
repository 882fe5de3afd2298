package seal

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/policy"
)

// StartChange opens a ceremony that changes the custodians or rotates the master, with this node as the dealing one. Of cmd the client has said custodians,
// threshold, whether the master is new, reason and time to live. Unless acceptExposed is set, it refuses a change after which former
// custodians can recover the master key.
func (k *Keeper) StartChange(
	ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.StartChange, acceptExposed bool,
) (fsm.Ceremony, uint64, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(cmd), k.plane.State().Concerned(cmd))
	if err != nil {
		return fsm.Ceremony{}, 0, err
	}
	if !control.Trusted(s, k.plane.Node) {
		return fsm.Ceremony{}, 0, fmt.Errorf("%w: node %s is not in the roster, so it deals no shares; call another node", control.ErrNotEnrolled, k.plane.Node)
	}
	for _, who := range cmd.Custodians { // the state machine parses no keys
		if err := ceremony.CheckCustodian(who); err != nil {
			return fsm.Ceremony{}, 0, fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
	}
	if current, convened := s.Roster(); convened && !acceptExposed {
		if outside := fsm.SharesOutside(s.Rosters(), current.Next(cmd, s.GetsShares)); outside != "" {
			return fsm.Ceremony{}, 0, fmt.Errorf("%w: after this change, %s; make the same change with conclave ceremony rotate-master",
				control.ErrCeremony, outside)
		}
	}
	return k.startDealing(ctx, c, id, cmd, func(d opening) fsm.Command {
		cmd.ID, cmd.Nonce, cmd.Dealer, cmd.DealerBoot, cmd.DealerCommitment = d.id, d.nonce, k.plane.Node, k.plane.Boot, d.commitment
		return cmd
	})
}

// Consent is a present custodian's yes to a change: his signature over the next roster, and his share, sealed to the dealing node. The log never sees the share.
type Consent struct {
	Ceremony        fsm.CeremonyID    `cbor:"ceremony"`
	Custodian       fsm.CustodianName `cbor:"custodian"`
	RosterSignature []byte            `cbor:"roster_signature"`
	Sealed          []byte            `cbor:"sealed"`
	Signature       []byte            `cbor:"signature"` // over ceremony.BundleMessage, of this one share
}

// Consent relays one to the dealing node, and returns when that has checked it.
func (k *Keeper) Consent(ctx context.Context, c policy.Principal, given Consent) (fsm.Ceremony, uint64, error) {
	return k.toDealer(ctx, c, given.Ceremony, kindConsent, given)
}

// receiveConsent is the dealing node's side. A wrong share is recorded with its custodian's name, and the ceremony goes on: another one may come.
func (k *dealer) receiveConsent(ctx context.Context, given Consent) (none struct{}, err error) {
	s, c, err := k.dealingNow(ctx, given.Ceremony)
	if err != nil {
		return none, err
	}
	m, _ := s.Master()
	roster, _ := s.Roster()
	switch {
	case c.Phase == fsm.PhaseAborted || !c.Purpose.Changes():
		return none, fmt.Errorf("%w: ceremony %s takes no shares: %s", control.ErrCeremony, c.ID, c.Reason)
	case c.Phase != fsm.PhaseShares:
		return none, nil // enough others were faster
	}
	d := deliveredShare{Ceremony: c.ID, Custodian: given.Custodian, Bundle: []ceremony.NodeShare{{Node: k.plane.Node, Sealed: given.Sealed}}, Signature: given.Signature}
	if err := d.signed(roster); err != nil {
		return none, err
	}
	report := fsm.RecordConsent{Ceremony: c.ID, Custodian: d.Custodian, Signature: given.RosterSignature, Boot: k.plane.Boot}
	share, refused := openShare(k.token, k.plane.Node, k.mode, s, m, roster, d)
	if report.Refused = refused; refused != "" {
		if k.verdicts.add(fsm.RecordShareVerdict{Ceremony: c.ID, Custodian: d.Custodian}) <= maxVerdicts {
			_, err = k.plane.Report(ctx, report)
		}
		return none, errors.Join(fmt.Errorf("%w: the share of custodian %s: %s", control.ErrShare, d.Custodian, refused), err)
	}
	k.keepShare(c.ID, d.Custodian, share)
	if slices.ContainsFunc(c.Roster.Signatures, func(have fsm.RosterSignature) bool { return have.Custodian == d.Custodian }) {
		return none, nil
	}
	if err := ceremony.VerifySignature(roster.Custodians[share.Number-1].SigningKey, fsm.RosterMessage(fsm.RosterHash(c.Roster)), given.RosterSignature); err != nil {
		return none, fmt.Errorf("%w: custodian %s has signed another roster: %w", control.ErrShare, d.Custodian, err)
	}
	if _, err = k.plane.Report(ctx, report); err != nil {
		if now, _ := k.plane.State().Ceremonies().Get(c.ID); len(now.Roster.Signatures) >= int(m.Threshold) && now.Phase != fsm.PhaseAborted {
			return none, nil // likewise
		}
	}
	return none, err
}

func (k *dealer) keepShare(id fsm.CeremonyID, who fsm.CustodianName, share ceremony.Share) {
	k.mu.Lock()
	defer k.mu.Unlock()
	d := k.dealing[id]
	if d == nil { // it is lost, and followDealing aborts
		share.Wipe()
		return
	}
	d.shares[who].Wipe()
	d.shares[who] = share
}

// presentSecret recovers the secret of the master in force from the shares that a ceremony has got. The caller wipes it.
func (k *dealer) presentSecret(m fsm.Master, d *dealing) (ceremony.Secret, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.deals.combine(d.shares, m)
}

// Drill checks a custodian's proof that he has his share, and has the log note it. A sealed node does that as well.
func (k *Keeper) Drill(ctx context.Context, c policy.Principal, id fsm.RequestID, cmd fsm.RecordDrill, proof []byte) (Rosters, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ActionOf(cmd), fsm.Resource{})
	if err != nil {
		return Rosters{}, err
	}
	m, _ := s.Master()
	roster, _ := s.Roster()
	place, err := ceremony.Place(roster, cmd.Custodian)
	if err == nil {
		err = ceremony.VerifyProof(proof, fsm.DrillMessage(roster, cmd.Custodian, id), place, m.Commitments, int(m.Threshold))
	}
	if err != nil {
		return Rosters{}, fmt.Errorf("%w: the drill of custodian %s: %w", control.ErrShare, cmd.Custodian, err)
	}
	if _, err := k.plane.Order(ctx, c, id, cmd); err != nil {
		return Rosters{}, err
	}
	return k.Rosters(ctx, c)
}

// sealFormer encrypts the master in force under the next one. Every key will hang on that, so it is opened once more and compared.
func (k *dealer) sealFormer(m fsm.Master, d *dealing, next *hsm.Master) ([]byte, error) {
	secret, err := k.presentSecret(m, d)
	if err != nil {
		return nil, err
	}
	defer secret.Wipe()
	former, err := hsm.DeriveMaster(secret, next.ClusterID, m.Generation)
	if err != nil {
		return nil, err
	}
	defer former.Wipe()
	sealed, err := ceremony.SealFormer(next, former)
	if err != nil {
		return nil, err
	}
	again, err := ceremony.OpenFormer(next, sealed)
	if err != nil {
		return nil, err
	}
	defer again.Wipe()
	return sealed, hasChecks(again, m.Check)
}
