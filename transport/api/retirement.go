package api

import (
	"context"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// RetireVersions implements vaultpb.KeysServer.
func (s keysServer) RetireVersions(ctx context.Context, r *vaultpb.RetireVersionsRequest) (*vaultpb.RetirementReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RetirementReply, error) {
		cmd := fsm.RetireVersions{
			Folder: folderFromPB(r.GetFolder()), ReplacedBefore: fsm.TimeOf(moment(r.GetReplacedBefore())),
			DestroyFrom: fsm.TimeOf(moment(r.GetDestroyFrom())), Algorithms: r.GetAlgorithms(), Reason: r.GetReason(),
		}
		switch {
		case r.GetDryRun():
			return retirementReply(s.vault.Dependants.PreviewRetirement(ctx, c, cmd, fsm.KeyName(r.GetPageToken())))
		case r.GetPageToken() != "":
			return nil, kind.New(kind.InvalidArgument, "only a dry run takes a page token; GetRetirement has the pages of a result", nil)
		}
		return retirementReply(s.vault.Dependants.Retire(ctx, c, fsm.RequestID(r.GetRequestId()), cmd))
	})
}

// CancelRetirement implements vaultpb.KeysServer.
func (s keysServer) CancelRetirement(ctx context.Context, r *vaultpb.CancelRetirementRequest) (*vaultpb.CancelRetirementReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.CancelRetirementReply, error) {
		cmd := fsm.CancelRetirement{Folder: folderFromPB(r.GetFolder()), Reason: r.GetReason()}
		out, err := s.vault.Dependants.CancelRetirement(ctx, c, fsm.RequestID(r.GetRequestId()), cmd)
		return &vaultpb.CancelRetirementReply{
			Id: out.ID, ClosedRequests: uint32(out.ClosedRequests), StoppedRetirements: uint32(out.Stopped), Index: out.ID,
		}, err
	})
}

// GetRetirement implements vaultpb.KeysServer.
func (s keysServer) GetRetirement(ctx context.Context, r *vaultpb.GetRetirementRequest) (*vaultpb.RetirementReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.RetirementReply, error) {
		q := uses.RetirementQuery{ID: r.GetId(), Request: r.GetApprovalRequest(), After: fsm.KeyName(r.GetPageToken())}
		return retirementReply(s.vault.Dependants.Retirement(ctx, c, q))
	})
}

func folderFromPB(folder string) fsm.KeyName { return fsm.KeyName(strings.TrimSuffix(folder, "/")) }

func retirementReply(status uses.RetirementStatus, err error) (*vaultpb.RetirementReply, error) {
	if err != nil {
		return nil, err
	}
	reply := &vaultpb.RetirementReply{
		Id: status.ID, State: status.State, ChangedVersions: status.Changed, Needs: each(status.Needs.Rules, approvalToPB),
		Index: status.Index,
	}
	if r := status.Report; r != nil {
		reply.NextPageToken = string(r.Next)
		reply.Report = &vaultpb.RetirementReport{
			Versions: r.Versions, Keys: r.Keys, UndatedVersions: r.Undated, UnseenWriteVersions: r.UnseenWrites,
			StopsFrom: stamp(r.StopsFrom), DestroyFrom: stamp(r.DestroyFrom), DestroyUntil: stamp(r.DestroyUntil),
			RecentlyUsed: each(r.RecentlyUsed, retiredVersionToPB), Skipped: each(r.Skipped, retiredVersionToPB),
			Skips: each(r.Skips, func(s uses.RetirementSkips) *vaultpb.RetirementSkips {
				return &vaultpb.RetirementSkips{Cause: string(s.Cause), Versions: s.Versions, First: each(s.First, retiredVersionToPB)}
			}),
		}
	}
	return reply, nil
}

func retiredVersionToPB(v uses.RetiredVersion) *vaultpb.RetiredVersion {
	return &vaultpb.RetiredVersion{Key: string(v.Key), Version: uint32(v.Version), Cause: string(v.Cause), At: stamp(v.At)}
}
