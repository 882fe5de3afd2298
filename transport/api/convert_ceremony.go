package api

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

func viewsToPB(views []seal.SignedView, index uint64) *vaultpb.GetViewsReply {
	reply := &vaultpb.GetViewsReply{Index: index}
	for _, v := range views {
		if v.Enrolled {
			reply.Views = append(reply.Views, viewToPB(v))
		}
		reply.SealModes = append(reply.SealModes, &vaultpb.SealMode{
			Node: string(v.View.Node), Mode: string(v.Mode), Signature: v.ModeSignature, Hsm: v.HSM,
		})
	}
	return reply
}

func viewToPB(v seal.SignedView) *vaultpb.NodeView {
	if v.Error != "" {
		return &vaultpb.NodeView{Node: string(v.View.Node), Error: v.Error}
	}
	return &vaultpb.NodeView{
		Node: string(v.View.Node), Index: v.View.Index, Roster: v.View.Roster[:], Signature: v.Signature,
		Members: each(v.View.Members, func(m fsm.ViewMember) *vaultpb.ViewMember {
			return &vaultpb.ViewMember{Node: rosters.NodeMessage(m.RosterNode), Leaving: m.Leaving}
		}),
	}
}

func rosterFromPB(r *vaultpb.Roster) (fsm.Roster, error) {
	out := rosters.Of(r)
	if n := len(r.GetPrevious()); n != 0 && n != len(out.Previous) {
		return out, fmt.Errorf("%w: a roster's previous hash has %d bytes, not 32", control.ErrInvalid, n)
	}
	out.Signatures = nil // they come one by one, each from its custodian
	return out, nil
}

func ceremonyToPB(c fsm.Ceremony) *vaultpb.Ceremony {
	return &vaultpb.Ceremony{
		Id: string(c.ID), Purpose: string(c.Purpose), Phase: string(c.Phase), StartedBy: string(c.StartedBy), StartedAt: stamp(c.StartedAt),
		ExpiresAt: stamp(c.ExpiresAt), EndedAt: stamp(c.EndedAt), Reason: c.Reason, Nonce: c.Nonce, Roster: rosters.Message(c.Roster),
		Dealer: string(c.Dealer), DealerCommitment: c.DealerCommitment, Steps: each(c.Steps, stepToPB),
		Commitments: each(c.Commitments, commitmentToPB), Deal: dealToPB(c.Deal), Verdicts: each(c.Verdicts, verdictToPB),
		Unsealed: each(c.Unsealed, nodeName), Appointment: appointmentToPB(c), Motive: c.Motive,
	}
}

func appointmentToPB(c fsm.Ceremony) *vaultpb.Appointment {
	a := c.Appointment
	if a == nil {
		return nil
	}
	m := &vaultpb.Appointment{
		Certificate: a.DER, Index: c.StartedIndex, Signatures: each(a.Signatures, rosters.SignatureMessage), Sole: a.Sole,
	}
	if a.Certificate.Serial != "" {
		m.Record = certificateToPB(a.Certificate)
	}
	for _, r := range a.Approvers {
		m.Approvers = append(m.Approvers, &vaultpb.Reappointment{Record: certificateToPB(r.Certificate), Certificate: r.DER})
	}
	return m
}

func stepToPB(s fsm.CeremonyStep) *vaultpb.CeremonyStep {
	return &vaultpb.CeremonyStep{At: stamp(s.At), Index: s.Index, Who: s.Who, Action: s.Action, Detail: s.Detail}
}

func commitmentToPB(c fsm.EntropyCommitment) *vaultpb.EntropyCommitment {
	return &vaultpb.EntropyCommitment{
		Custodian: string(c.Custodian), Commitment: c.Commitment, Revealed: c.Revealed, Acknowledged: c.Acknowledged, Recipient: c.Recipient,
	}
}

func dealToPB(d *fsm.Deal) *vaultpb.Deal {
	if d == nil {
		return nil
	}
	return &vaultpb.Deal{
		Generation: d.Generation, Commitments: d.Commitments, Check: d.Check, Transcript: d.Transcript[:], Backup: d.Backup,
		Shares: each(d.Shares, func(s fsm.SealedShare) *vaultpb.SealedShare {
			return &vaultpb.SealedShare{Custodian: string(s.Custodian), Ciphertext: s.Ciphertext}
		}),
	}
}

func verdictToPB(v fsm.ShareVerdict) *vaultpb.ShareVerdict {
	return &vaultpb.ShareVerdict{Custodian: string(v.Custodian), Node: string(v.Node), Accepted: v.Accepted, Reason: v.Reason, At: stamp(v.At)}
}

func nodeVerdictToPB(v seal.ShareVerdict) *vaultpb.NodeVerdict {
	return &vaultpb.NodeVerdict{
		Node: string(v.Node), Accepted: v.Accepted, Unsealed: v.Unsealed, Have: uint32(v.Have), Need: uint32(v.Need), Reason: v.Reason,
	}
}

func nodeShareFromPB(s *vaultpb.SealedNodeShare) ceremony.NodeShare {
	return ceremony.NodeShare{Node: fsm.NodeID(s.GetNode()), Sealed: s.GetSealed()}
}

func mastersToPB(r seal.Rosters) *vaultpb.GetRostersReply {
	out := &vaultpb.GetRostersReply{ClusterId: r.ClusterID, Rosters: each(r.Chain, rosters.Message), Members: each(r.Members, rosters.NodeMessage), Index: r.Index}
	if r.Mastered {
		out.Master = &vaultpb.Master{
			Generation: r.Master.Generation, Threshold: r.Master.Threshold, Commitments: r.Master.Commitments,
			Rotation: rotationToPB(r.Rotation), Drills: each(r.Drills, drillToPB), DealtAt: stamp(r.Master.Since),
			PostQuantum: r.Master.IsPostQuantum(), PostQuantumSince: stamp(r.Master.PostQuantumSince),
		}
	}
	for _, n := range r.Nodes {
		if len(n.Hybrid.Key) > 0 {
			out.HybridKeys = append(out.HybridKeys, &vaultpb.HybridKey{Node: string(n.ID), Key: n.Hybrid.Key, Signature: n.Hybrid.Signature})
		}
	}
	return out
}

func drillToPB(d fsm.Drill) *vaultpb.CustodianDrill {
	return &vaultpb.CustodianDrill{Custodian: string(d.Custodian), At: stamp(d.At), Due: stamp(d.At.Add(fsm.DrillEvery))}
}

func rotationToPB(p *seal.Progress) *vaultpb.Rotation {
	if p == nil {
		return nil
	}
	return &vaultpb.Rotation{
		FormerGeneration: p.From, Step: string(p.Step), Versions: max(p.Versions, uint64(p.Left)), VersionsLeft: uint64(p.Left), NodesWaiting: each(p.Waiting, nodeName),
		Receipts: each(p.Destruction.Receipts, func(r fsm.Receipt) string { return string(r.Node) }), ReceiptsMissing: each(p.Owing, nodeName), Except: each(p.Destruction.Except, nodeName),
		FirstPostQuantum: p.LeavesClassical,
	}
}
