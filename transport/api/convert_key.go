package api

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

func linkToPB(l fsm.Link) *vaultpb.Link {
	return &vaultpb.Link{Kind: string(l.Kind), Target: l.Target}
}

func linkFromPB(l *vaultpb.Link) fsm.Link {
	return fsm.Link{Kind: fsm.LinkKind(l.GetKind()), Target: l.GetTarget()}
}

// datesToPB adds the dates that most versions do not have.
func datesToPB(pb *vaultpb.KeyVersion, d *fsm.Dates) *vaultpb.KeyVersion {
	if d != nil {
		pb.ActivateAt, pb.DeactivateAt, pb.ProcessingEndedAt = stamp(d.ActivateAt), stamp(d.DeactivateAt), stamp(d.ProcessingEndedAt)
		pb.ExportedAt = stamp(d.ExportedAt)
	}
	return pb
}

func destructionToPB(d *fsm.Destruction) *vaultpb.Destruction {
	if d == nil {
		return nil
	}
	return &vaultpb.Destruction{BegunAt: stamp(d.BegunAt), DoneAt: stamp(d.DoneAt), Receipts: each(d.Receipts, receiptToPB), Except: each(d.Except, nodeName)}
}

func receiptToPB(r fsm.Receipt) *vaultpb.Receipt {
	return &vaultpb.Receipt{Node: string(r.Node), Boot: r.Boot, Erasure: string(r.Erasure), Index: r.Index, At: stamp(r.At), StorageEpoch: r.StorageEpoch}
}

func updateFromPB(r *vaultpb.UpdateKeyRequest) fsm.UpdateKey {
	u := fsm.UpdateKey{
		Name: fsm.KeyName(r.GetName()), Revision: r.GetRevision(), SetLabels: each(r.GetSetLabels(), labelFromPB), RemoveLabels: r.GetRemoveLabels(),
		Description: r.Description, Purpose: r.Purpose, Owner: (*fsm.Actor)(r.Owner), AddLinks: each(r.GetAddLinks(), linkFromPB),
		RemoveLinks: each(r.GetRemoveLinks(), linkFromPB), Version: fsm.Version(r.GetVersion()),
		ActivateAt: momentOrNil(r.GetActivateAt()), DeactivateAt: momentOrNil(r.GetDeactivateAt()), NeverExportable: r.GetNeverExportable(),
	}
	u.Primary = fsm.Version(r.GetPrimary())
	if r.GetRotateEvery() != nil {
		every := r.GetRotateEvery().AsDuration()
		u.RotateEvery = &every
	}
	if r.GetClearDeactivateAt() {
		u.DeactivateAt = new(fsm.Time)
	}
	return u
}

func filterFromPB(r *vaultpb.ListKeysRequest) vault.KeyFilter {
	return vault.KeyFilter{
		Prefix: r.GetPrefix(), States: r.GetStates(), Classes: r.GetClasses(), Algorithms: r.GetAlgorithms(), Labels: r.GetLabels(),
		Contains: r.GetContains(), DueWithin: duration(r.GetDueWithin()), OrderBy: r.GetOrderBy(), Kinds: r.GetKinds(),
		Owner: r.GetOwner(), Outline: r.GetOutline(),
	}
}

func newKeyFromPB(r *vaultpb.CreateKeyRequest) vault.NewKey {
	return vault.NewKey{
		Name: fsm.KeyName(r.GetName()), Algorithm: hsm.Algorithm(r.GetAlgorithm()), Class: r.GetClass(), Labels: each(r.GetLabels(), labelFromPB),
		ActivateAt: moment(r.GetActivateAt()), DeactivateAt: moment(r.GetDeactivateAt()),
		Metadata:   fsm.Metadata{Description: r.GetDescription(), Purpose: r.GetPurpose(), Links: each(r.GetLinks(), linkFromPB)},
		Exportable: r.GetExportable(), RotateEvery: duration(r.GetRotateEvery()), Issues: fsm.Issues(r.GetIssues()),
		Derivation: derivationFromPB(r), NoRotation: r.GetNoRotation(),
		Tang: tangFromPB(r.GetTangNetworks()),
	}
}

func derivationFromPB(r *vaultpb.CreateKeyRequest) fsm.Derivation {
	switch {
	case r.GetConvergent():
		return fsm.DerivationConvergent
	case r.GetDerived():
		return fsm.DerivationHKDF
	}
	return fsm.DerivationNone
}

func keyToPB(k fsm.Key) *vaultpb.Key {
	var move fsm.Move
	if k.Move != nil {
		move = *k.Move
	}
	return &vaultpb.Key{
		Id: string(k.ID), Name: string(k.Name), Algorithm: k.Algorithm, Class: k.Class, State: k.PrimaryVersion().State.String(),
		PrimaryVersion: uint32(k.Primary), Owner: string(k.Owner), Labels: each(k.Labels, labelToPB), CreatedAt: stamp(k.CreatedAt),
		Versions: each(k.Versions, versionToPB), Barrier: barrierToPB(k.Barrier),
		Description: k.Meta().Description, Purpose: k.Meta().Purpose, Links: each(k.Meta().Links, linkToPB), Revision: k.Revision,
		RotateEvery: period(k.RotateEvery), PublicOnly: k.PublicOnly, Issues: string(k.Issues), FirstOwner: string(k.FirstOwner),
		Derived: k.Derivation != fsm.DerivationNone, Convergent: k.Derivation == fsm.DerivationConvergent, NoRotation: k.NoRotation,
		Wallet:       string(k.Wallet),
		TangNetworks: tangToPB(k.Tang),
		Kind:         k.KindName(),
		Copies:       each(k.Copies, copyToPB),
		Source:       move.Source, MoveComplete: move.Complete,
	}
}

// briefKeyToPB has the fields that GetKeyRequest.brief names.
func briefKeyToPB(k *fsm.Key) *vaultpb.Key {
	return &vaultpb.Key{
		Id: string(k.ID), Name: string(k.Name), Algorithm: k.Algorithm, Kind: k.KindName(), Labels: each(k.Labels, labelToPB),
		Derived: k.Derivation != fsm.DerivationNone, Convergent: k.Derivation == fsm.DerivationConvergent,
	}
}

func labelToPB(l fsm.Label) *vaultpb.Label { return &vaultpb.Label{Name: l.Name, Value: l.Value} }

func labelFromPB(l *vaultpb.Label) fsm.Label {
	return fsm.Label{Name: l.GetName(), Value: l.GetValue()}
}

func versionToPB(v fsm.KeyVersion) *vaultpb.KeyVersion {
	if v.Paused() {
		v.Reason = "suspended (" + v.Suspension.Reason + "); " + v.Reason
	}
	var heldFor fsm.FateCause
	if v.Held != nil {
		heldFor = v.Held.Cause
	}
	return datesToPB(&vaultpb.KeyVersion{
		Version: uint32(v.Version), State: v.State.String(), Reason: v.Reason, CreatedAt: stamp(v.CreatedAt), ActivatedAt: stamp(v.ActivatedAt),
		ChangedAt: stamp(v.ChangedAt), CompromisedAt: stamp(v.CompromisedAt), OccurredAt: stamp(v.OccurredAt), DestroyAt: stamp(v.DestroyAt),
		MasterGeneration: v.Generation, MadeInSoftware: v.MadeInSoftware, Origin: originToPB(v), Exportable: v.Exportable, Destruction: destructionToPB(v.Destruction),
		SuspendedFor: v.Suspended().Reason, SuspendedIndex: v.Suspended().Index, MadeBy: v.MadeBy, SignaturesRefused: v.SignaturesRefused,
		DestructionHeldFor: string(heldFor), InUseOverridden: v.InUseOverridden, DeactivatedByCommand: v.DeactivatedByCommand,
		AgreementStopped: v.AgreementStopped, TrustedUntil: stamp(v.TrustedUntil),
		Proof: v.Proof.String(), Witness: v.Witness,
	}, v.Dates)
}

func barrierToPB(b fsm.Barrier) *vaultpb.Barrier {
	if b.State == fsm.BarrierNone {
		return nil
	}
	return &vaultpb.Barrier{State: b.State.String(), Index: b.Index, WaitedFor: each(b.Waited, nodeName)}
}

var actions = map[vaultpb.KeyAction]fsm.Action{
	vaultpb.KeyAction_KEY_ACTION_SUSPEND:        fsm.ActionSuspend,
	vaultpb.KeyAction_KEY_ACTION_RESUME:         fsm.ActionResume,
	vaultpb.KeyAction_KEY_ACTION_DEACTIVATE:     fsm.ActionDeactivate,
	vaultpb.KeyAction_KEY_ACTION_COMPROMISE:     fsm.ActionCompromise,
	vaultpb.KeyAction_KEY_ACTION_REVOKE:         fsm.ActionRevoke,
	vaultpb.KeyAction_KEY_ACTION_DESTROY:        fsm.ActionDestroy,
	vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY: fsm.ActionCancelDestroy,
	vaultpb.KeyAction_KEY_ACTION_ACTIVATE:       fsm.ActionActivate,
	vaultpb.KeyAction_KEY_ACTION_REOPEN:         fsm.ActionReopen,
}

func changeFromPB(r *vaultpb.ChangeKeyRequest) fsm.ChangeKey {
	return fsm.ChangeKey{
		Name: fsm.KeyName(r.GetName()), Version: fsm.Version(r.GetVersion()), Action: actions[r.GetAction()], Reason: r.GetReason(),
		OccurredAt: fsm.TimeOf(moment(r.GetOccurredAt())), After: duration(r.GetAfter()), RefuseSignatures: r.GetRefuseSignatures(),
		OverrideInUse: r.GetOverrideInUse(), IfFinished: r.GetIfFinished(), UnlessKept: r.GetUnlessKept(), Unneeded: r.GetUnneeded(),
	}
}

func originToPB(v fsm.KeyVersion) string {
	if v.Imported {
		return "imported"
	}
	return "generated"
}
