package fsm

import (
	"cmp"
	"slices"
)

// This file has the older forms of the rules in fate.go, which apply below feature level 6, and the migration that runs when a cluster is
// raised to level 6. The older rules are also needed to replay old log entries.
//
//	level 4  has holds, in classes with protect_in_use. It has no sign-offs and no lifetimes.
//	level 5  has sign-offs and lifetimes, but no kept versions. A call withdraws a sign-off, and the next range signs the version
//	         off again. No sign-off ends a hold. A cancellation makes a version Spared, so that no lifetime finishes it.
//
// From level 6 on, a function whose name ends in BelowLevel6 either does nothing or is not called.

// keepsVersions reports whether the cluster's feature level can mark versions as kept. If so, the rules in fate.go apply.
func (s *State) keepsVersions() bool { return s.FeatureLevel() >= KeptLevel }

// applyReportBelowLevel6 applies a node's report of calls to a version, as applyReport does from level 6 on. It does not look for reads
// after the data lifetime, or for doubts about a sign-off. At these levels, nodes report a failed search as a refused call
// (UsedVersion.Asked).
func (k *Key) applyReportBelowLevel6(x *execution, used UsedVersion) {
	k.recordWrite(x, used)
	k.withdrawIfCalled(x, used)
	k.holdIfNeeded(x, used.Version, used.By)
}

// spareBelowLevel6 protects a version whose destruction a person has cancelled, as keepCancelled does from level 6 on. It acts only at
// level 5, and its protection is weaker: it applies only to a replaced version, and the next sign-off ends it.
func (k *Key) spareBelowLevel6(x *execution, n Version, reason string) {
	switch v, _ := k.Version(n); {
	case x.state.FeatureLevel() < FinishedLevel:
	case x.state.Schedule().Finish(k, &v).By != "":
		k.withdrawSignOff(x, n, BecauseCancelled, "", reason)
	case n < k.Primary:
		v.Spared = true
		k.putVersion(x, v)
	}
}

// spareCancelledBelowLevel6 marks a version as Spared if its sign-off is withdrawn because a person cancelled its destruction. From level 6
// on, addEvidence protects the version instead.
func (v *KeyVersion) spareCancelledBelowLevel6(x *execution, withdrawnFor FateCause) {
	if !x.state.keepsVersions() && withdrawnFor == BecauseCancelled {
		v.Spared = true
	}
}

// spareHeldBelowLevel6 marks a version as Spared, and withdraws its sign-off, when a restore repeats the hold of its destruction. From
// level 6 on, addEvidence protects the version instead.
func (v *KeyVersion) spareHeldBelowLevel6(x *execution, cause FateCause) {
	if x.state.keepsVersions() {
		return
	}
	v.Spared = true
	if v.SignedOff() {
		v.SignOff = v.SignOff.withdrawnCopy(x.state.now, cause)
	}
}

// earlierEvidence returns the evidence that a version is still needed, or nil. Below KeptLevel the state has no Keep records, so the
// evidence is reconstructed from the other fields that those levels store.
func (s Schedule) earlierEvidence(k *Key, v *KeyVersion) *Keep {
	record := cmp.Or(v.SignOff, new(SignOffRecord))
	at := cmp.Or(record.WithdrawnAt, v.ChangedAt)
	switch cause := record.WithdrawnFor; {
	case v.State >= StateDestroying:
		return nil
	case v.Spared:
		return &Keep{Cause: BecauseCancelled, At: at}
	case cause.isEvidence():
		return &Keep{Cause: cause, At: at}
	case v.Held != nil:
		return &Keep{Cause: v.evidenceOfHold(v.Held.Cause, "").Cause, At: at}
	case v.DestroysConditionally(): // in a class without protect_in_use, a refused call caused no hold, so look in the ledger
		if use, _ := s.state.Ledger().Record(k.ID).Version(v.Version); use.LastAsked.After(v.ChangedAt) {
			return &Keep{Cause: BecauseAsked, At: use.LastAsked}
		}
	}
	return nil
}

// FindOverrulingSignOff helps to prepare the raise to KeptLevel. Below that level, a new sign-off erases the state's evidence that a
// version is needed, so only the lifecycle log still has that evidence.
//
// The method reports whether e is such evidence for a version that is now signed off, and returns the command that withdraws the sign-off.
// It ignores a version that is marked Spared, because the raise finds that mark by itself.
func (s *State) FindOverrulingSignOff(e Event) (withdrawal WithdrawSignOff, overruled bool) {
	evidence := e.evidence()
	showsNeed := evidence != nil && (evidence.action == actionHold || evidence.cause.isEvidence())
	if !showsNeed && e.Action != ActionCancelDestroy {
		return WithdrawSignOff{}, false
	}
	k := s.KeyRecordByID(KeyID(e.SubjectID))
	if k.lacks(e.Version) || e.Version == 0 {
		return WithdrawSignOff{}, false
	}
	v := k.VersionRecord(e.Version)
	return WithdrawSignOff{Name: k.Name, Version: e.Version, Reason: NeededBefore}, v.SignedOff() && !v.Spared
}

// NeededBefore is the reason that is logged when the raise to KeptLevel withdraws a sign-off. To find those withdrawals, search the
// lifecycle log for this text.
const NeededBefore = "it was seen to be needed before that sign-off"

// by allows a node to propose WithdrawSignOff on its own authority, but only at the level just below KeptLevel. The node needs this to
// withdraw the sign-offs that State.FindOverrulingSignOff finds. It gains no new power, because it could also withdraw a sign-off by
// reporting a use of the version.
func (c WithdrawSignOff) by(s *State, from NodeID) bool {
	_, member := s.Node(from)
	return member && s.FeatureLevel() == KeptLevel-1
}

// raiseToKeptLevel migrates the existing keys when the cluster is raised to KeptLevel. It applies that level's rules to the calls, writes
// and cancellations that were recorded earlier.
func (x *execution) raiseToKeptLevel() {
	var names []KeyName
	x.state.scanKeys(func(name KeyName, k *Key) bool {
		concerned := func(v KeyVersion) bool {
			return x.state.Schedule().earlierEvidence(k, &v) != nil || !v.WrittenAt.IsZero() || k.isDeactivatedECDH(&v)
		}
		if slices.ContainsFunc(k.Versions, concerned) {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		k, _ := x.state.Key(name)
		for _, v := range k.Versions {
			k.migrateVersionToKeptLevel(x, v)
		}
	}
	x.keepVersionsReadLate(func(yield func(*Key) bool) {
		x.state.scanKeys(func(_ KeyName, k *Key) bool { return yield(k) })
	})
}

func (k *Key) migrateVersionToKeptLevel(x *execution, v KeyVersion) {
	evidence := x.state.Schedule().earlierEvidence(k, &v)
	// Earlier levels recorded no rewraps, so it is unknown whether the data of a late write has moved to a newer version. If the version is
	// signed off, assume that the data has moved. Otherwise record the write in the ledger.
	if !v.WrittenAt.IsZero() && !v.SignedOff() && v.State < StateDestroying {
		x.state.Ledger().current(k).withVersion(v.Version, func(u *VersionUse) {
			u.noteWritesAndRewraps(x.state, k, UsedVersion{Version: v.Version, WroteAt: v.WrittenAt})
		}).put(x.state, k.ID)
	}
	if evidence == nil && !k.isDeactivatedECDH(&v) {
		return
	}
	v.AgreementStopped = k.isDeactivatedECDH(&v)
	v.Spared = false
	v.Kept = evidence
	k.putVersion(x, v)
	if evidence == nil {
		return
	}
	if v.SignedOff() {
		k.withdrawSignOff(x, v.Version, evidence.Cause, "", NeededBefore)
	}
	k.holdIfNeeded(x, v.Version, "")
}
