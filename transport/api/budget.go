package api

import (
	"context"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
)

// ReleaseKeys implements vaultpb.KeysServer.
func (s keysServer) ReleaseKeys(ctx context.Context, r *vaultpb.ReleaseKeysRequest) (*vaultpb.OrderReply, error) {
	release := fsm.ReleaseKeys{Name: fsm.KeyName(r.GetName()), Class: r.GetClass(), All: r.GetAll(), Reason: r.GetReason()}
	release.Limits = r.GetLimits()
	release.Label.Name, release.Label.Value, _ = strings.Cut(r.GetLabel(), "=")
	return s.order(ctx, r, release)
}

// SetBudget implements vaultpb.KeysServer.
func (s keysServer) SetBudget(ctx context.Context, r *vaultpb.SetBudgetRequest) (*vaultpb.KeyReply, error) {
	return as(ctx, func(c policy.Principal) (*vaultpb.KeyReply, error) {
		limit := limitFromPB(r.GetLimit())
		if limit.None() != r.GetNone() { // an empty request must not end a limit
			return nil, fmt.Errorf("%w: a limit needs at least 1 operation or byte; to remove the limit, set none; "+
				"to forbid all use, suspend the key", control.ErrInvalid)
		}
		return s.keyReply(s.vault.Keys.SetBudget(ctx, c, fsm.RequestID(r.GetRequestId()), fsm.KeyName(r.GetName()), limit))
	})
}

func limitFromPB(l *vaultpb.UseLimit) fsm.UseLimit {
	return fsm.UseLimit{
		Amount: fsm.Amount{Operations: l.GetOperations(), Bytes: l.GetBytes()}, Per: duration(l.GetPer()), Exact: l.GetExact(),
	}
}

func limitToPB(l fsm.UseLimit) *vaultpb.UseLimit {
	return &vaultpb.UseLimit{Operations: l.Operations, Bytes: l.Bytes, Per: period(l.Per), Exact: l.Exact}
}

// keyWithUses is a key with what this node's state knows of its uses.
func (s keysServer) keyWithUses(k fsm.Key) *vaultpb.Key {
	now := s.vault.Control.State()
	pb := addUses(storedKeyToPB(now, k), now.Ledger().Uses(k))
	if pb.GetBarrier() != nil && k.Barrier.State == fsm.BarrierPending {
		pb.Barrier.MayDecrypt = each(control.GracesOf(now.Graces().HoldingKey(k.Name)), graceToPB)
	}
	addObject(pb, &k, s.vault.Objects.Now())
	addObjectStanding(pb.GetObject(), now, &k, s.vault.Objects.Now())
	pb.SkippedControls = each(k.SkippedControls(now.Classes().Record(k.Class)), func(c fsm.SkippedControl) *vaultpb.SkippedControl {
		return &vaultpb.SkippedControl{Control: c.Control, Why: c.Why}
	})
	at := max(now.Time(), fsm.TimeOf(s.vault.Control.Now()))
	for i, fate := range now.Schedule().Fates(&k, at) {
		v := &k.Versions[i]
		pb.Versions[i].DestroyAt = stamp(now.Schedule().DestructionDate(v))
		pb.Versions[i].Finish = finishToPB(uses.AssessVersionFinish(now, &k, v, at))
		pb.Versions[i].Fate = fateToPB(fate, &k, v.Version)
		pb.Versions[i].Standing = advice.VersionStanding(now, &k, v, fate, at)
	}
	pb.Steps = stepsToPB(now.Schedule().Steps(&k, at))
	pb.RollsOver = k.RollsOver(now.Classes().Record(k.Class))
	return pb
}

// storedKeyToPB is the key without what GetKeyRequest.stored leaves out.
func storedKeyToPB(now *fsm.State, k fsm.Key) *vaultpb.Key {
	cluster := now.Cluster()
	pb := addCalendar(addExport(keyToPB(k), k, k.Exports(now.Classes().Record(k.Class))), now.Schedule().Calendar(&k))
	return addHold(pb, cluster.Hold.Holds(&k), cluster.Lockdown(&k))
}

func graceToPB(g control.Grace) *vaultpb.Grace {
	return &vaultpb.Grace{Node: string(g.Node), Until: stamp(g.Until), Restrictions: uint64(g.Restrictions)}
}

// addHold says what stops the key beside its state.
func addHold(k *vaultpb.Key, held bool, under *fsm.Lockdown) *vaultpb.Key {
	if k.Held = held; under != nil {
		k.Lockdown = under.Reason
	}
	return k
}

// addCalendar says what will happen to the key by itself.
func addCalendar(k *vaultpb.Key, c fsm.Calendar) *vaultpb.Key {
	k.NextRotationAt = stamp(c.NextRotation)
	for i, v := range k.Versions {
		v.OriginatorPeriodEndsAt, v.RecipientPeriodEndsAt = stamp(c.Versions[i].Originator), stamp(c.Versions[i].Recipient)
	}
	return k
}

func addUses(k *vaultpb.Key, u fsm.Uses) *vaultpb.Key {
	k.UsesKnownSince = stamp(u.KnownSince)
	if !u.Limit.None() {
		k.Budget = keyBudgetToPB(u)
	}
	for _, used := range u.Versions {
		for _, v := range k.Versions {
			if v.GetVersion() == uint32(used.Version) {
				v.LastUsedAt, v.Encryptions, v.EncryptionBound = stamp(used.LastUsed), used.Encryptions, used.Bound
			}
		}
	}
	return k
}

func keyBudgetToPB(u fsm.Uses) *vaultpb.KeyBudget {
	return &vaultpb.KeyBudget{
		Limit: limitToPB(u.Limit), SpentOperations: u.Spent.Operations, SpentBytes: u.Spent.Bytes,
		ReservedOperations: u.Reserved.Operations, ReservedBytes: u.Reserved.Bytes, Reserved: each(u.Holders, holderToPB),
		WindowStartedAt: stamp(u.Since), RenewedAt: stamp(u.Renewed), Held: u.Held,
	}
}

func holderToPB(h fsm.UseHolder) *vaultpb.Reserve {
	return &vaultpb.Reserve{Node: string(h.Node), Operations: h.Operations, Bytes: h.Bytes}
}
