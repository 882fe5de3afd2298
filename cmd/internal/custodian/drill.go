package custodian

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// Drill proves to the cluster that each holder has his share, and returns when every custodian last did. No share leaves this program.
func Drill(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, o Options, say Progress) (drills []*vaultpb.CustodianDrill, err error) {
	t := newTalk(api, o, say)
	s, err := readStanding(ctx, t)
	if err != nil {
		return nil, err
	}
	for _, h := range holders {
		share, err := s.share(h)
		if err != nil {
			return nil, fmt.Errorf("custodian %s: %w", h.Name(), err)
		}
		in := &vaultpb.DrillRequest{RequestId: newRequestID(), Custodian: string(h.Name())}
		message := fsm.DrillMessage(s.current(), h.Name(), fsm.RequestID(in.GetRequestId()))
		in.Signature = h.Sign(message)
		in.Proof, err = share.Prove(message, s.master.GetCommitments(), int(s.master.GetThreshold()))
		share.Wipe()
		if err != nil {
			return nil, err
		}
		reply, err := persist(ctx, t, api.Drill, in)
		if err != nil {
			return nil, fmt.Errorf("custodian %s: %w", h.Name(), err)
		}
		say.sayf("%s proved possession of the share without revealing it", h.Name())
		drills = reply.GetMaster().GetDrills()
	}
	return drills, nil
}

// Forget drops the shares of each holder that came before those in force, and returns how many. People must know that no backup needs them, unless sure says so.
func Forget(ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, sure bool, o Options, say Progress) (dropped int, err error) {
	t := newTalk(api, o, say)
	s, err := readFresh(ctx, t, holders...)
	if err != nil {
		return 0, err
	}
	if o.Ceremony != "" {
		return forgetAborted(ctx, t, s, holders)
	}
	if step := fsm.Step(s.master.GetRotation().GetStep()); step.Wraps() || step == fsm.StepBackup {
		return 0, fmt.Errorf("%w: the previous master key is not retired yet, so the old shares may be needed to open the only good "+
			"backup; see conclave status", ErrCeremony)
	}
	for _, h := range holders {
		share, err := s.share(h) // nothing goes before the one that stays is known to be good
		if err != nil {
			return 0, fmt.Errorf("custodian %s: %w", h.Name(), err)
		}
		share.Wipe()
		dropped += len(h.Outdated(s.current()))
	}
	if dropped > 0 {
		say.sayf("Keep a copy of the old shares until a restore of a later backup has been rehearsed (conclave restore --rehearse). " +
			"A drill or a verified backup does not show that the new shares work together.")
	}
	if dropped > 0 && !sure {
		question := fmt.Sprintf("Without the old shares, backups from before %s never open again. "+
			"Nor do archived logs of nodes that had left by then, unless their log keys were saved.\n"+
			"Has a restore of a later backup been rehearsed, and does nobody need an earlier one?",
			plain.Stamp(s.master.GetDealtAt().AsTime()))
		if err := o.ask(ctx, question); err != nil {
			return 0, fmt.Errorf("%w; in scripts: --backups-replaced", err)
		}
	}
	for _, h := range holders {
		if err := h.change(func(id *ceremony.Identity) error { id.Forget(s.current()); return nil }); err != nil {
			return 0, err
		}
		for _, kept := range h.Shares() {
			if kept.ClusterID == s.clusterID() && !kept.OpensFor(s.current()) {
				say.sayf("%s keeps the share of ceremony %s, which is newer than the cluster's current share. If the cluster was restored, newer "+
					"backups "+
					"need it. Otherwise delete it with --ceremony %[2]s", h.Name(), kept.Ceremony)
			}
		}
	}
	return dropped, nil
}

// forgetAborted drops the shares of one ceremony that came to nothing.
func forgetAborted(ctx context.Context, t talk, s standing, holders []*Holder) (dropped int, err error) {
	c, err := t.ceremony(ctx, t.o.Ceremony)
	if err != nil {
		return 0, err
	}
	id := fsm.CeremonyID(t.o.Ceremony)
	for _, h := range holders {
		shares := h.Shares()
		at := slices.IndexFunc(shares, func(held ceremony.StoredShare) bool { return held.ClusterID == s.clusterID() && held.Ceremony == id })
		if at < 0 || slices.ContainsFunc(s.chain, shares[at].OpensFor) || c != nil && c.GetPhase() != string(fsm.PhaseAborted) {
			return dropped, badUsage("%s has no share of an aborted ceremony %s; give the whole id, as conclave custodian show lists it", h.path, id)
		}
		if err := h.change(func(own *ceremony.Identity) error { own.Drop(s.clusterID(), id); return nil }); err != nil {
			return dropped, err
		}
		dropped++
	}
	return dropped, nil
}
