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
		reply := &vaultpb.SignOffReply{
			Key: s.keyWithUses(out.Key), Index: out.Index, Needs: each(out.Needs.Rules, approvalToPB),
			Versions:         each(out.Versions, func(v fsm.Version) uint32 { return uint32(v) }),
			OtherCallers:     each(out.Others, func(who fsm.Actor) string { return string(who) }),
			OtherCallerCount: uint32(out.OtherCount), CallersIncomplete: out.Incomplete,
			Skipped: each(out.Skipped, skippedToPB),
		}
		addDestructions(reply, out)
		return reply, nil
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

// addDestructions says when the versions that a sign-off covers are destroyed, or what that date waits for.
func addDestructions(reply *vaultpb.SignOffReply, out uses.SignedOff) {
	for _, n := range out.Versions {
		switch f := out.Fates[n-1]; {
		case !f.DestroyAt.IsZero():
			reply.Destructions = append(reply.Destructions, &vaultpb.AutoDestruction{Version: uint32(n), At: stamp(f.DestroyAt)})
		case f.WaitsFor == fsm.WaitRelease || f.WaitsFor == fsm.WaitExpiry:
			reply.Waiting = append(reply.Waiting, &vaultpb.AutoDestruction{Version: uint32(n), WaitsFor: string(f.WaitsFor)})
		}
	}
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
		pb.WithFolder = s.SignOff.Retirement != 0
	}
	return pb
}

// fateToPB returns nil for a version whose destruction has begun. It names no caller: see nameCallers.
func fateToPB(f fsm.Fate, k *fsm.Key, version fsm.Version) *vaultpb.VersionFate {
	pb := &vaultpb.VersionFate{
		StopsAt: stamp(f.StopsAt), DestroyAt: stamp(f.DestroyAt), CallsHold: f.CallsHold, WithFolder: f.WithFolder,
		ProtectedUntil: stamp(f.ProtectedUntil), NeededUntil: stamp(f.NeededUntil), RemainingUse: advice.RemainingUse(k),
	}
	switch {
	case !f.DestroyAt.IsZero():
		pb.Kind = advice.FateDated
	case f.Kept != nil:
		pb.Kind, pb.Command = advice.FateKept, advice.ReleaseCommand(k, k.VersionRecord(version))
	case f.WaitsFor == "":
		return nil
	default:
		pb.Kind, pb.WaitsFor, pb.ThenWaitsFor = advice.FateUndated, string(f.WaitsFor), string(f.Sequel.WaitsFor)
		pb.StopsAfter, pb.DestroyedAfter = period(f.Sequel.StopsAfter), period(f.Sequel.DestroyedAfter)
	}
	return pb
}

// addKeepers names the callers whose calls have kept versions or held their destruction, if the reader may see the key's callers.
func addKeepers(pb *vaultpb.Key, s *fsm.State, reader policy.Principal, k *fsm.Key) {
	for i, v := range pb.GetVersions() {
		hasCaller := v.GetFinish().GetKeptFor() != "" || v.GetDestructionHeldFor() != ""
		if hasCaller && v.GetFate() != nil && uses.CanSeeCallers(s, reader, k) {
			nameCallers(v.Fate, s, k, &k.Versions[i])
		}
	}
}

// nameCallers is only for a reader who may see the key's callers.
func nameCallers(pb *vaultpb.VersionFate, s *fsm.State, k *fsm.Key, v *fsm.KeyVersion) {
	if kept := s.Schedule().Kept(k, v); kept != nil {
		pb.KeptBy = string(kept.Caller)
	}
	if v.Held != nil && v.Held.Cause.IsClientCall() {
		pb.HeldByCaller = string(v.Held.Caller)
	}
}
