package fsm

import (
	"cmp"
	"slices"
)

// earlierEvidence returns what a state below KeptLevel shows of a version being needed, or nil.
func (s Schedule) earlierEvidence(k *Key, v *KeyVersion) *Keep {
	record := cmp.Or(v.SignOff, new(SignOffRecord))
	at := cmp.Or(record.WithdrawnAt, v.ChangedAt)
	switch cause := record.WithdrawnFor; {
	case v.State >= StateDestroying:
		return nil
	case v.Spared:
		return &Keep{Cause: BecauseCancelled, At: at}
	case keepRanks[cause] != 0:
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

// Overruled reports whether a standing sign-off has erased the evidence of an event from the state, and returns the command that
// withdraws it. The raise itself finds a version that is spared.
func (s *State) Overruled(e Event) (withdrawal WithdrawSignOff, overruled bool) {
	evidence := e.evidence()
	needed := evidence != nil && (evidence.action == actionHold || keepRanks[evidence.cause] != 0)
	if !needed && e.Action != ActionCancelDestroy {
		return WithdrawSignOff{}, false
	}
	k := s.KeyRecordByID(KeyID(e.SubjectID))
	if k.lacks(e.Version) || e.Version == 0 {
		return WithdrawSignOff{}, false
	}
	v := k.VersionRecord(e.Version)
	return WithdrawSignOff{Name: k.Name, Version: e.Version, Reason: NeededBefore}, v.SignedOff() && !v.Spared
}

// NeededBefore is the reason of each withdrawal that belongs to the raise to KeptLevel. It finds them in the lifecycle log.
const NeededBefore = "it was seen to be needed before that sign-off"

// by lets a node withdraw what State.Overruled finds. A report of a use could do the same.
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
	x.noteEarlierReads(func(yield func(*Key) bool) {
		x.state.scanKeys(func(_ KeyName, k *Key) bool { return yield(k) })
	})
}

func (k *Key) raiseVersion(x *execution, v KeyVersion) {
	evidence := x.state.Schedule().earlierEvidence(k, &v)
	// No rewrap was recorded before this level. A sign-off is taken to have followed one.
	if !v.WrittenAt.IsZero() && !v.SignedOff() && v.State < StateDestroying {
		x.state.Ledger().current(k).withVersion(v.Version, func(u *VersionUse) {
			u.noteMoves(x.state, k, UsedVersion{Version: v.Version, WroteAt: v.WrittenAt})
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
	k.holdIfInUse(x, v.Version, "")
}
