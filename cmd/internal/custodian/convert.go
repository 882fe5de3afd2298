package custodian

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The conversions here are the custodian's own: those of package transport would link the server into the command line.

// each converts a list.
func each[A, B any](list []A, convert func(A) B) []B {
	var out []B
	for _, item := range list {
		out = append(out, convert(item))
	}
	return out
}

func nodeViewOf(v *vaultpb.NodeView) fsm.View {
	return fsm.View{
		Node: fsm.NodeID(v.GetNode()), Index: v.GetIndex(), Roster: hashOf(v.GetRoster()),
		Members: each(v.GetMembers(), func(m *vaultpb.ViewMember) fsm.ViewMember {
			return fsm.ViewMember{RosterNode: rosters.Node(m.GetNode()), Leaving: m.GetLeaving()}
		}),
	}
}

// hashOf accepts 32 bytes; anything else becomes a hash that is no roster's, and fails where it is compared.
func hashOf(b []byte) (hash [32]byte) {
	if len(b) == len(hash) {
		return [32]byte(b)
	}
	return hash
}

// CeremonyOf converts what a custodian checks; times and minutes stay behind.
func CeremonyOf(c *vaultpb.Ceremony) fsm.Ceremony {
	out := fsm.Ceremony{
		ID: fsm.CeremonyID(c.GetId()), Purpose: fsm.Purpose(c.GetPurpose()), Phase: fsm.Phase(c.GetPhase()), Reason: c.GetReason(), Motive: c.GetMotive(),
		Nonce: c.GetNonce(), Roster: rosters.Of(c.GetRoster()), Dealer: fsm.NodeID(c.GetDealer()), DealerCommitment: c.GetDealerCommitment(),
		ExpiresAt: fsm.TimeOf(c.GetExpiresAt().AsTime()),
		Commitments: each(c.GetCommitments(), func(e *vaultpb.EntropyCommitment) fsm.EntropyCommitment {
			return fsm.EntropyCommitment{
				Custodian: fsm.CustodianName(e.GetCustodian()), Commitment: e.GetCommitment(), Revealed: e.GetRevealed(), Acknowledged: e.GetAcknowledged(),
				Recipient: e.GetRecipient(),
			}
		}),
		Steps: each(c.GetSteps(), func(s *vaultpb.CeremonyStep) fsm.CeremonyStep {
			return fsm.CeremonyStep{Who: s.GetWho(), Action: s.GetAction()}
		}),
		Verdicts: each(c.GetVerdicts(), func(v *vaultpb.ShareVerdict) fsm.ShareVerdict {
			return fsm.ShareVerdict{Custodian: fsm.CustodianName(v.GetCustodian()), Node: fsm.NodeID(v.GetNode()), Accepted: v.GetAccepted(), Reason: v.GetReason()}
		}),
	}
	if a := c.GetAppointment(); a != nil {
		out.Appointment = &fsm.Appointment{Signatures: each(a.GetSignatures(), rosters.Signature)}
	}
	if d := c.GetDeal(); d != nil {
		out.Deal = &fsm.Deal{
			Generation: d.GetGeneration(), Commitments: d.GetCommitments(), Check: d.GetCheck(), Transcript: hashOf(d.GetTranscript()), Backup: d.GetBackup(),
			Shares: each(d.GetShares(), func(s *vaultpb.SealedShare) fsm.SealedShare {
				return fsm.SealedShare{Custodian: fsm.CustodianName(s.GetCustodian()), Ciphertext: s.GetCiphertext()}
			}),
		}
	}
	return out
}
