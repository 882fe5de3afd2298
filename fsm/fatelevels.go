package fsm

import (
	"cmp"
	"slices"
)

// This file has the rules of fate.go for feature levels below 6, and the raise to level 6. Old log entries replay through them.
//
//	level 4  has holds, in classes with protect_in_use. It has no sign-offs and no lifetimes.
//	level 5  has sign-offs and lifetimes, but no kept versions. A call withdraws a sign-off, and the next range signs the version
//	         off again. No sign-off ends a hold. A cancellation makes a version Spared, so that no lifetime finishes it.
//
// From level 6 on, a function whose name ends in BelowLevel6 either does nothing or is not called.

// keepsVersions reports whether the cluster follows the rules in fate.go.
func (s *State) keepsVersions() bool { return s.FeatureLevel() >= KeptLevel }

// applyReportBelowLevel6 is applyReport without late reads and doubts. Below level 6, nodes report a failed search as Asked.
func (k *Key) applyReportBelowLevel6(x *execution, used UsedVersion) {
	k.recordWrite(x, used)
	k.withdrawIfCalled(x, used)
	k.holdIfNeeded(x, used.Version, used.By)
}

// spareBelowLevel6 is keepCancelled at level 5. It protects only an old version, and only until the next sign-off.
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

// spareCancelledBelowLevel6 stands in for addEvidence when a sign-off is withdrawn.
func (v *KeyVersion) spareCancelledBelowLevel6(x *execution, withdrawnFor FateCause) {
	if !x.state.keepsVersions() && withdrawnFor == BecauseCancelled {
		v.Spared = true
	}
}

// spareHeldBelowLevel6 stands in for addEvidence when a restore repeats a hold.
func (v *KeyVersion) spareHeldBelowLevel6(x *execution, cause FateCause) {
	if x.state.keepsVersions() {
		return
	}
	v.Spared = true
	if v.SignedOff() {
		v.SignOff = v.SignOff.withdrawnCopy(x.state.now, cause)
	}
}

// FirstDisputed returns the first version that a range would newly sign off although the version was seen to be needed. Such a
// version exists only below KeptLevel, where a range cannot skip it and the proposer must stop before it.
func (s Schedule) FirstDisputed(k *Key, below Version) (first Skipped, found bool) {
	if s.state.keepsVersions() {
		return Skipped{}, false
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if evidence := s.earlierEvidence(k, v); evidence != nil && v.Version < below && !v.SignedOff() {
			return Skipped{v.Version, evidence.Cause, evidence.At}, true
		}
	}
	return Skipped{}, false
}

// earlierEvidence returns the evidence that a version is needed, as far as a state below KeptLevel records it, or nil.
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
	case v.DestroysConditionally(): // without protect_in_use, a call has not held it
		if use, _ := s.state.Ledger().Record(k.ID).Version(v.Version); use.LastAsked.After(v.ChangedAt) {
			return &Keep{Cause: BecauseAsked, At: use.LastAsked}
		}
	}
	return nil
}

// FindOverrulingSignOff reports whether a standing sign-off has erased an event's evidence from the state, and returns the command that
// withdraws that sign-off. It ignores a spared version, because the raise to KeptLevel finds such a version by itself.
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

// NeededBefore is the reason recorded for each sign-off that is withdrawn as part of the raise to KeptLevel. Search the lifecycle log
// for this text to find them.
const NeededBefore = "it was seen to be needed before that sign-off"

// by lets a node withdraw the sign-offs that State.FindOverrulingSignOff finds. This gives the node no new power, because its report of a
// use could withdraw them too.
func (c WithdrawSignOff) by(s *State, from NodeID) bool {
	_, member := s.Node(from)
	return member && s.FeatureLevel() == KeptLevel-1
}

// raiseToKeptLevel applies the rules of KeptLevel to what happened before it.
func (x *execution) raiseToKeptLevel() {
	var names []KeyName
	x.state.scanKeys(func(name KeyName, k *Key) bool {
		concerned := func(v KeyVersion) bool {
			return x.state.Schedule().earlierEvidence(k, &v) != nil || !v.WrittenAt.IsZero() || k.agreementEnded(&v)
		}
		if slices.ContainsFunc(k.Versions, concerned) {
			names = append(names, name)
		}
		return true
	})
	for _, name := range names {
		k, _ := x.state.Key(name)
		for _, v := range k.Versions {
			k.raiseVersion(x, v)
		}
	}
	x.keepOutlived(func(yield func(*Key) bool) {
		x.state.scanKeys(func(_ KeyName, k *Key) bool { return yield(k) })
	})
}

func (k *Key) raiseVersion(x *execution, v KeyVersion) {
	evidence := x.state.Schedule().earlierEvidence(k, &v)
	// No rewrap was recorded before this level. A version with a sign-off is assumed to have been rewrapped.
	if !v.WrittenAt.IsZero() && !v.SignedOff() && v.State < StateDestroying {
		x.state.Ledger().current(k).withVersion(v.Version, func(u *VersionUse) {
			u.noteWritesAndRewraps(x.state, k, UsedVersion{Version: v.Version, WroteAt: v.WrittenAt})
		}).put(x.state, k.ID)
	}
	if evidence == nil && !k.agreementEnded(&v) {
		return
	}
	v.AgreementStopped = k.agreementEnded(&v)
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
