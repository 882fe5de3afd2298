package api

import (
	"context"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/keydates"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// ListDependants implements vaultpb.KeysServer.
func (s keysServer) ListDependants(ctx context.Context, r *vaultpb.ListDependantsRequest) (*vaultpb.ListDependantsReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.ListDependantsReply, error) {
		p, err := s.vault.Dependants.List(ctx, c, uses.DependantsQuery{
			Name: fsm.KeyName(r.GetName()), Version: fsm.Version(r.GetVersion()), Request: r.GetApprovalRequest(),
			Filter: uses.KeySelection{
				Prefix: r.GetPrefix(), States: r.GetStates(), Classes: r.GetClasses(), Algorithms: r.GetAlgorithms(), Labels: r.GetLabels(),
			},
			Old: r.GetOld(), EndingWithin: duration(r.GetEndingWithin()), IdleFor: duration(r.GetIdleFor()),
			Token: r.GetPageToken(), Size: int(r.GetPageSize()),
		})
		now := fsm.TimeOf(s.vault.Control.Now())
		items := each(p.Versions, func(d uses.VersionDependants) *vaultpb.VersionDependants { return dependantsToPB(d, p.State, now) })
		return &vaultpb.ListDependantsReply{Items: items, NextPageToken: p.Next, Index: p.Index}, err
	})
}

func dependantsToPB(d uses.VersionDependants, s *fsm.State, now fsm.Time) *vaultpb.VersionDependants {
	v := d.Record.VersionRecord(d.Version)
	pb := &vaultpb.VersionDependants{
		Key: string(d.Key), Version: uint32(d.Version), State: d.State.String(),
		Callers: each(d.Callers, versionCallerToPB), CallersHidden: d.Hidden, OtherUses: d.Overflow.Count,
		LastUsedAt: stamp(fsm.TimeOf(d.LastUsed)), RecordedSince: stamp(fsm.TimeOf(d.RecordedSince)),
		HeldBy: string(d.HeldBy), Certificates: d.Certificates.Count, CertificatesExpireAt: stamp(d.Certificates.Until),
		Copies: each(d.Copies, copyToPB), Ends: each(d.Ends, versionEndToPB), NeedsOverride: d.Protected,
		Obstacles: each(d.Obstacles, func(o dependence.Obstacle) string { return string(o) }),
		Finish:    finishToPB(d.VersionFinish), LateWriteAt: stamp(d.LateWrite), UnmovedWriteAt: stamp(d.UnmovedWrite),
		Fate: fateToPB(d.Fate, d.Record, d.Version), Standing: advice.VersionStanding(s, d.Record, v, d.Fate, now),
		Remainder: &vaultpb.VersionRemainder{
			Writes: d.Remainder.Writes, Rewraps: d.Remainder.Rewraps, Signers: d.Remainder.Signers,
			Principals: each(d.Remainder.Callers, func(who fsm.Actor) string { return string(who) }),
		},
	}
	if pb.Fate != nil && !d.Hidden {
		nameCallers(pb.Fate, s, d.Record, v)
	}
	for _, c := range d.Earlier {
		earlier := versionCallerToPB(c.Caller)
		earlier.Version, pb.EarlierCallers = uint32(c.Version), append(pb.EarlierCallers, earlier)
	}
	for i, c := range d.Copies {
		if c.Recipient == [32]byte{} {
			pb.Copies[i].RecipientSha256 = ""
		}
	}
	for _, g := range d.Gaps {
		gap := &vaultpb.RecordGap{
			Node: string(g.Node), Cause: string(g.Cause), From: stamp(fsm.TimeOf(g.From)), To: stamp(fsm.TimeOf(g.To)), Brief: g.Brief(),
		}
		if pb.Gaps = append(pb.Gaps, gap); !d.Hidden {
			gap.Reason = g.Reason()
		}
	}
	return pb
}

func versionCallerToPB(c uses.Caller) *vaultpb.VersionCaller {
	pb := &vaultpb.VersionCaller{
		Principal: string(c.Who), Action: string(c.Action), Count: c.Count, First: stamp(fsm.TimeOf(c.First)), Last: stamp(fsm.TimeOf(c.Last)),
	}
	if c.From.IsValid() {
		pb.Address = c.From.String()
	}
	return pb
}

var lossEvents = map[fsm.DueKind]keydates.Event{
	fsm.DueDeactivate: keydates.OriginatorEnd, fsm.DueProcessingEnd: keydates.RecipientEnd, fsm.DueRetire: keydates.EndOfUse,
	fsm.DueDestroy: keydates.Destruction,
}

func versionEndToPB(l fsm.Loss) *vaultpb.VersionEnd {
	return &vaultpb.VersionEnd{Event: string(lossEvents[l.Kind]), At: stamp(l.At), Done: l.Done}
}
