package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// SignOff implements vaultpb.KeysServer.
func (s keysServer) SignOff(ctx context.Context, r *vaultpb.SignOffRequest) (*vaultpb.SignOffReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.SignOffReply, error) {
		cmd := fsm.SignOff{
			Name: fsm.KeyName(r.GetName()), Below: fsm.Version(r.GetBelow()), Version: fsm.Version(r.GetVersion()),
			Reason: r.GetReason(),
		}
		out, err := s.vault.Dependants.SignOff(ctx, c, fsm.RequestID(r.GetRequestId()), cmd, r.GetDryRun())
		if err != nil {
			return nil, err
		}
		return &vaultpb.SignOffReply{
			Key: s.keyWithUses(out.Key), Index: out.Index, Needs: each(out.Needs.Rules, approvalToPB),
			Versions:         each(out.Versions, func(v fsm.Version) uint32 { return uint32(v) }),
			OtherCallers:     each(out.Others, func(who fsm.Actor) string { return string(who) }),
			OtherCallerCount: uint32(out.OtherCount), CallersIncomplete: out.Incomplete,
			Skipped: each(out.Skipped, skippedToPB), Stopped: out.Stopped, Destructions: each(out.Destructions, autoDestructionToPB),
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

func skippedToPB(s fsm.Skipped) *vaultpb.SkippedVersion {
	return &vaultpb.SkippedVersion{Version: uint32(s.Version), Cause: string(s.Cause), At: stamp(s.At)}
}

func autoDestructionToPB(l fsm.Loss) *vaultpb.AutoDestruction {
	return &vaultpb.AutoDestruction{Version: uint32(l.Version), At: stamp(l.At)}
}

// finishToPB returns nil for a version about which nothing was ever stated, and which is not kept.
func finishToPB(s uses.VersionFinish) *vaultpb.VersionFinish {
	if s.Finish.By == "" && s.SignOff == nil && s.KeptFor == "" {
		return nil
	}
	pb := &vaultpb.VersionFinish{
		Finished: s.Finished, Statement: string(s.Finish.By), At: stamp(s.Finish.At),
		KeptFor: string(s.KeptFor), KeptAt: stamp(s.KeptAt), Undecided: s.Undecided,
	}
	if s.SignOff != nil {
		pb.SignedOffAt = stamp(s.SignOff.At)
		pb.SignedOffBy = string(s.SignOff.By)
		pb.WithdrawnAt = stamp(s.SignOff.WithdrawnAt)
		pb.WithdrawnFor = string(s.SignOff.WithdrawnFor)
	}
	return pb
}

// fateToPB returns nil for a version whose destruction has begun. It leaves out who kept the version.
func fateToPB(f fsm.Fate, key fsm.KeyName, version fsm.Version, replaced bool) *vaultpb.VersionFate {
	switch {
	case !f.DestroyAt.IsZero():
		return &vaultpb.VersionFate{Kind: advice.FateDated, StopsAt: stamp(f.StopsAt), DestroyAt: stamp(f.DestroyAt)}
	case f.Kept != nil:
		return &vaultpb.VersionFate{Kind: advice.FateKept, Command: advice.ReleaseCommand(string(key), uint32(version), replaced)}
	case f.WaitsFor == "":
		return nil
	}
	return &vaultpb.VersionFate{
		Kind: advice.FateUndated, WaitsFor: string(f.WaitsFor), ThenWaitsFor: string(f.Sequel.WaitsFor),
		StopsAfter: period(f.Sequel.StopsAfter), DestroyedAfter: period(f.Sequel.DestroyedAfter),
	}
}

// addKeepers names the callers whose calls have kept versions, if the reader may see the key's callers.
func addKeepers(pb *vaultpb.Key, s *fsm.State, reader policy.Principal, k *fsm.Key) {
	for i, v := range pb.GetVersions() {
		if v.GetFinish().GetKeptFor() != "" && v.GetFate() != nil && uses.CanSeeCallers(s, reader, k) {
			v.Fate.KeptBy = string(k.Versions[i].Kept.Caller)
		}
	}
}
