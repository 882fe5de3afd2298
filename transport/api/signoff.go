package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// SignOff implements vaultpb.KeysServer.
func (s keysServer) SignOff(ctx context.Context, r *vaultpb.SignOffRequest) (*vaultpb.SignOffReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.SignOffReply, error) {
		cmd := fsm.SignOff{Name: fsm.KeyName(r.GetName()), Below: fsm.Version(r.GetBelow()), Reason: r.GetReason()}
		out, err := s.vault.Dependants.SignOff(ctx, c, fsm.RequestID(r.GetRequestId()), cmd, r.GetDryRun())
		if err != nil {
			return nil, err
		}
		return &vaultpb.SignOffReply{
			Key: s.keyWithUses(out.Key), Index: out.Index, Needs: each(out.Needs.Rules, approvalToPB),
			Versions:         each(out.Versions, func(v fsm.Version) uint32 { return uint32(v) }),
			OtherCallers:     each(out.Others, func(who fsm.Actor) string { return string(who) }),
			OtherCallerCount: uint32(out.OtherCount), CallersIncomplete: out.Incomplete,
		}, nil
	})
}

// WithdrawSignOff implements vaultpb.KeysServer.
func (s keysServer) WithdrawSignOff(ctx context.Context, r *vaultpb.WithdrawSignOffRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		cmd := fsm.WithdrawSignOff{Name: fsm.KeyName(r.GetName()), Version: fsm.Version(r.GetVersion()), Reason: r.GetReason()}
		return s.keyReply(s.vault.Keys.Order(ctx, c, fsm.RequestID(r.GetRequestId()), cmd.Name, cmd))
	})
}

// finishToPB returns nil for a version about which nothing was ever stated.
func finishToPB(f fsm.Finish, signed *fsm.SignOffRecord, finished bool) *vaultpb.VersionFinish {
	if f.By == "" && signed == nil {
		return nil
	}
	pb := &vaultpb.VersionFinish{Finished: finished, Statement: string(f.By), At: stamp(f.At)}
	if signed != nil {
		pb.SignedOffAt = stamp(signed.At)
		pb.SignedOffBy = string(signed.By)
		pb.WithdrawnAt = stamp(signed.WithdrawnAt)
		pb.WithdrawnFor = string(signed.WithdrawnFor)
	}
	return pb
}
