package api

import (
	"context"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
)

func ceremonyReply(c fsm.Ceremony, index uint64, err error) (*vaultpb.CeremonyReply, error) {
	if err != nil {
		return nil, err
	}
	return &vaultpb.CeremonyReply{Ceremony: ceremonyToPB(c), Index: index}, nil
}

// StartGenesis implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) StartGenesis(ctx context.Context, r *vaultpb.StartGenesisRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.StartGenesis(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetThreshold(),
			each(r.GetCustodians(), rosters.Custodian), duration(r.GetTtl()), r.GetException()))
	})
}

// CommitEntropy implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) CommitEntropy(ctx context.Context, r *vaultpb.CommitEntropyRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.Commit(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.CommitEntropy{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), Commitment: r.GetCommitment(),
			Signature: r.GetSignature(), RosterSignature: r.GetRosterSignature(),
			Recipient: r.GetRecipient(), RecipientSignature: r.GetRecipientSignature(),
		}))
	})
}

// RevealEntropy implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) RevealEntropy(ctx context.Context, r *vaultpb.RevealEntropyRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.RevealEntropy(ctx, c, fsm.CeremonyID(r.GetCeremony()), fsm.CustodianName(r.GetCustodian()), r.GetSealed(), r.GetSignature()))
	})
}

// AcknowledgeShare implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) AcknowledgeShare(ctx context.Context, r *vaultpb.AcknowledgeShareRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.OrderCeremony(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.AcknowledgeShare{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), Signature: r.GetSignature(),
		}))
	})
}

// StartUnseal implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) StartUnseal(ctx context.Context, r *vaultpb.StartUnsealRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.StartUnseal(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.CustodianName(r.GetCustodian()), r.GetNonce(), r.GetSignature()))
	})
}

// SubmitShare implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) SubmitShare(ctx context.Context, r *vaultpb.SubmitShareRequest) (*vaultpb.SubmitShareReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.SubmitShareReply, error) {
		id := fsm.CeremonyID(r.GetCeremony())
		verdicts, err := s.vault.Seal.SubmitShare(ctx, c, id, fsm.CustodianName(r.GetCustodian()), each(r.GetShares(), nodeShareFromPB), r.GetSignature())
		if err != nil {
			return nil, err
		}
		now, index, err := s.vault.Seal.Ceremony(ctx, c, id, "")
		return &vaultpb.SubmitShareReply{Verdicts: each(verdicts, nodeVerdictToPB), Ceremony: ceremonyToPB(now), Index: index}, err
	})
}

// AbortCeremony implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) AbortCeremony(ctx context.Context, r *vaultpb.AbortCeremonyRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.OrderCeremony(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.AbortCeremony{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Reason: r.GetReason(),
		}))
	})
}

// StartRoster implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) StartRoster(ctx context.Context, r *vaultpb.StartRosterRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		roster, err := rosterFromPB(r.GetRoster())
		if err != nil {
			return nil, err
		}
		return ceremonyReply(s.vault.Seal.StartRoster(ctx, c, fsm.RequestID(r.GetRequestId()), roster, fsm.CustodianName(r.GetCustodian()), r.GetSignature()))
	})
}

// SignRoster implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) SignRoster(ctx context.Context, r *vaultpb.SignRosterRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.OrderCeremony(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.SignRoster{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), Signature: r.GetSignature(),
		}))
	})
}

// StartAppointment implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) StartAppointment(ctx context.Context, r *vaultpb.StartAppointmentRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		if len(r.GetApprovers()) > 0 {
			if r.GetName() != "" || len(r.GetCsr()) > 0 || r.GetSole() {
				return nil, fmt.Errorf("%w: approvers cannot be combined with name, csr or sole", control.ErrInvalid)
			}
			approvers := each(r.GetApprovers(), func(a *vaultpb.ApproverRequest) members.ApproverRequest {
				return members.ApproverRequest{Role: fsm.Role(a.GetRole()), Name: a.GetName(), CSR: a.GetCsr()}
			})
			return ceremonyReply(s.vault.Members.Reappoint(ctx, c, fsm.RequestID(r.GetRequestId()), approvers, duration(r.GetTtl())))
		}
		return ceremonyReply(s.vault.Members.Appoint(ctx, c, fsm.RequestID(r.GetRequestId()), r.GetName(), r.GetCsr(), duration(r.GetTtl()), r.GetSole()))
	})
}

// SignAppointment implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) SignAppointment(ctx context.Context, r *vaultpb.SignAppointmentRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.OrderCeremony(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.SignAppointment{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), Signature: r.GetSignature(),
		}))
	})
}

// StartChange implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) StartChange(ctx context.Context, r *vaultpb.StartChangeRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.StartChange(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.StartChange{
			Custodians: each(r.GetCustodians(), rosters.Custodian), Threshold: r.GetThreshold(), NewMaster: r.GetNewMaster(), Reason: r.GetReason(), TTL: duration(r.GetTtl()),
			Exception: r.GetException(),
		}, r.GetAcceptExposedMaster()))
	})
}

// Consent implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) Consent(ctx context.Context, r *vaultpb.ConsentRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.Consent(ctx, c, seal.Consent{
			Ceremony: fsm.CeremonyID(r.GetCeremony()), Custodian: fsm.CustodianName(r.GetCustodian()), RosterSignature: r.GetRosterSignature(), Sealed: r.GetSealed(), Signature: r.GetSignature(),
		}))
	})
}

// RetireMaster implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) RetireMaster(ctx context.Context, r *vaultpb.RetireMasterRequest) (*vaultpb.RetireMasterReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RetireMasterReply, error) {
		cmd := fsm.RetireMaster{Generation: r.GetGeneration(), Index: r.GetBackupIndex()}
		if len(r.GetBackupSha256()) == len(cmd.Backup) { // else it is refused as no backup
			cmd.Backup = [32]byte(r.GetBackupSha256())
		}
		progress, index, err := s.vault.Seal.Retire(ctx, c, fsm.RequestID(r.GetRequestId()), cmd)
		return &vaultpb.RetireMasterReply{Rotation: rotationToPB(progress), Index: index}, err
	})
}

// Drill implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) Drill(ctx context.Context, r *vaultpb.DrillRequest) (*vaultpb.GetRostersReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetRostersReply, error) {
		now, err := s.vault.Seal.Drill(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.RecordDrill{Custodian: fsm.CustodianName(r.GetCustodian()), Signature: r.GetSignature()}, r.GetProof())
		return mastersToPB(now), err
	})
}

// GetCeremony implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) GetCeremony(ctx context.Context, r *vaultpb.GetCeremonyRequest) (*vaultpb.CeremonyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CeremonyReply, error) {
		return ceremonyReply(s.vault.Seal.Ceremony(ctx, c, fsm.CeremonyID(r.GetId()), fsm.Purpose(r.GetPurpose())))
	})
}

// ListCeremonies implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) ListCeremonies(ctx context.Context, r *vaultpb.ListCeremoniesRequest) (*vaultpb.ListCeremoniesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListCeremoniesReply, error) {
		all, index, err := s.vault.Seal.Ceremonies(ctx, c, fsm.Purpose(r.GetPurpose()))
		return &vaultpb.ListCeremoniesReply{Ceremonies: each(all, ceremonyToPB), Index: index}, err
	})
}

// GetMinutes implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) GetMinutes(ctx context.Context, r *vaultpb.GetMinutesRequest) (*vaultpb.GetMinutesReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetMinutesReply, error) {
		file, index, err := s.vault.Minutes.Of(ctx, c, fsm.CeremonyID(r.GetId()), r.GetPlace())
		return &vaultpb.GetMinutesReply{Minutes: file, Index: index}, err
	})
}

// GetRosters implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) GetRosters(ctx context.Context, _ *vaultpb.GetRostersRequest) (*vaultpb.GetRostersReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetRostersReply, error) {
		r, err := s.vault.Seal.Rosters(ctx, c)
		return mastersToPB(r), err
	})
}

// GetViews implements vaultpb.CeremoniesServer.
func (s ceremoniesServer) GetViews(ctx context.Context, r *vaultpb.GetViewsRequest) (*vaultpb.GetViewsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.GetViewsReply, error) {
		views, index, err := s.vault.Seal.Views(ctx, c, r.GetNonce())
		return viewsToPB(views, index), err
	})
}
