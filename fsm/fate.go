package fsm

import (
	"cmp"
	"slices"
)

// This file has every transition that decides whether an old version is destroyed. The rule is:
//
//	No job's range and no schedule destroys a held or kept version.
//
//	                signOff, or its data               beginWait                 its date comes, and
//	                lifetime ends                                                holdIfNeeded finds no cause
//	┌────────────┐ ────────────────────▶ ┌──────────┐ ──────────▶ ┌─────────┐ ───────────────────────────▶ destroyed
//	│ UNFINISHED │                       │ FINISHED │             │ WAITING │ ◀──────────────────┐
//	└────────────┘ ◀──────────────────── └──────────┘             └─────────┘                    │
//	      │         withdrawSignOff         │      ▲                │     │ holdIfNeeded         │ a person: beginWait,
//	      │         for a doubt             │      │ a person:      │     ▼                      │ signOff by name, or
//	      │                 withdrawSignOff │      │ signOff        │   ┌──────┐                 │ resumeAfterCompromise
//	      │ keep            for evidence,   │      │ by name        │   │ HELD │ ────────────────┘
//	      │                 or keep         ▼      │                │   └──────┘
//	      │                              ┌──────────┐  a person:    │     │
//	      └────────────────────────────▶ │   KEPT   │ ◀─────────────┴─────┘
//	                                     └──────────┘  endWait, then keepCancelled
//
// The boxes are not stored. They follow from these fields:
//
//	KEPT      Schedule.Kept returns KeyVersion.Kept. A version that a late read has kept is no longer kept once a lifetime covers the read.
//	FINISHED  Schedule.Finish is reached: the version is old, is not kept, and has a standing SignOff or is past its lifetime.
//	WAITING   State is StateDestroyScheduled, and DestroyAt is the date. The version refuses every use.
//	HELD      State is StateDestroyScheduled, Held is set, and there is no date. A held version is kept too, unless only a
//	          doubt has held it.
//
// FateCause lists what is evidence, and what is a doubt. Who begins the wait decides what can hold it:
//
//	ordered by                 its condition      it begins from   it is held when the version is
//	a class with auto_destroy  DestroyIfFinished  FINISHED         called, no longer finished, or in use
//	a job that retires         DestroyIfFinished  FINISHED         called, no longer finished, or in use
//	a job's idle time, a trim  DestroyUnlessKept  any but KEPT     called, kept, or in use
//	a person, by name          none               any              in use
//	a person, with override    InUseOverridden    any              never
//
// "In use" is State.whyInUse, which is false in a class without protect_in_use, and for a compromised version.
//
// A method of KeyVersion changes a copy that its caller stores. A method of Key stores the key and logs the event. Feature levels
// below 6 have no kept versions, and their rules are in fatelevels.go. What a node sends is decided in fatereports.go and
// signoffrange.go, and the dates that users see in fatedates.go.

// signOff finishes an old version. A range never reaches a kept version, because Schedule.Covers skips it. A sign-off by name does
// reach a kept version, and overrules all evidence so far.
func (v *KeyVersion) signOff(x *execution, byName bool) {
	v.SignOff = &SignOffRecord{At: x.state.now, By: x.entry.Actor}
	v.Kept = nil
	if byName {
		v.NamedAt = x.state.now
	}
	// Without the hold, a class with auto_destroy begins the wait again. A range would also end the hold of a version that is
	// not kept. Level 6 is frozen with that fault, so proposers stop a range before such a version: see Schedule.FirstHeld.
	if v.DestroyIfFinished && x.state.keepsVersions() {
		v.Held = nil
	}
}

// withdrawSignOff ends a version's sign-off, and keeps the version if the cause is evidence. The event carries a command, so that
// a restore by any release repeats it.
func (k *Key) withdrawSignOff(x *execution, n Version, cause FateCause, caller Actor, reason string) {
	v, _ := k.Version(n)
	v.SignOff = v.SignOff.withdrawnCopy(x.state.now, cause)
	v.addEvidence(x, Keep{Cause: cause, Caller: caller})
	v.spareCancelledBelowLevel6(x, cause)
	k.putVersion(x, v)
	// If a person withdrew the sign-off, the event already carries their command, which has opened a barrier. For any other cause the
	// command is built here.
	if cause != BecauseOrdered || x.result.Barrier != x.index {
		toRepeat := WithdrawSignOff{Name: k.Name, Version: n, Reason: reason, Cancelled: cause == BecauseCancelled}
		x.command = must(EncodeCommand(toRepeat))
		x.state.restriction = x.index
	}
	x.emit(Event{
		Action: ActionWithdrawSignOff, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: reason,
		Detail: "cause=" + string(cause), Command: x.command,
	})
	x.command = nil
}

// keep makes a version kept, and logs the evidence.
func (k *Key) keep(x *execution, n Version, evidence Keep, reason string) {
	v, _ := k.Version(n)
	v.addEvidence(x, evidence)
	k.putVersion(x, v)
	detail := "cause=" + string(evidence.Cause)
	if evidence.Age != 0 {
		detail += " age=" + evidence.Age.String()
	}
	x.emit(Event{
		Action: actionKeep, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: reason, Detail: detail,
	})
}

// addEvidence makes a version kept and withdraws its sign-off. It does nothing if the cause is only a doubt. If the version is kept
// already, the cause with the higher rank is recorded.
func (v *KeyVersion) addEvidence(x *execution, evidence Keep) {
	if !x.state.keepsVersions() || !evidence.Cause.isEvidence() {
		return
	}
	if v.SignedOff() {
		v.SignOff = v.SignOff.withdrawnCopy(x.state.now, evidence.Cause)
	}
	was := cmp.Or(v.Kept, new(Keep))
	if keepRanks[evidence.Cause] > keepRanks[was.Cause] || (was.Cause == BecauseRead && evidence.Age > was.Age) {
		evidence.At = cmp.Or(evidence.At, x.first, x.state.now)
		v.Kept = &evidence
	}
	x.state.restriction = x.index // so that its event is saved beside the backups
}

// keepOnRequest applies a person's decision that a version must stay (key sign-off --withdraw).
func (k *Key) keepOnRequest(x *execution, n Version, reason string) {
	if k.VersionRecord(n).SignedOff() {
		k.withdrawSignOff(x, n, BecauseOrdered, "", reason)
	} else {
		k.keep(x, n, Keep{Cause: BecauseOrdered}, reason)
	}
	k.holdIfNeeded(x, n, "")
}

// beginWait records the conditions of an order to destroy. They replace the conditions of an earlier order, whose hold ends. A kept
// version stays kept, but being kept holds only an order with a condition. The function changed (transitions.go) sets the state and
// the date.
func (v *KeyVersion) beginWait(order ChangeKey) {
	v.DestroyIfFinished = order.IfFinished
	v.DestroyUnlessKept = order.UnlessKept
	v.InUseOverridden = order.OverrideInUse
	v.Held = nil
}

// endWait clears the conditions and the hold of a cancelled destruction. keepCancelled must run afterwards.
func (v *KeyVersion) endWait() {
	v.DestroyIfFinished = false
	v.DestroyUnlessKept = false
	v.InUseOverridden = false
	v.Held = nil
}

// keepCancelled keeps a version whose destruction a person has cancelled. Otherwise the next job would order the destruction again.
func (k *Key) keepCancelled(x *execution, n Version) {
	const reason = "its destruction was cancelled"
	switch {
	case !x.state.keepsVersions():
		k.spareBelowLevel6(x, n, reason)
	case x.state.Schedule().Finish(k, k.VersionRecord(n)).By != "":
		k.withdrawSignOff(x, n, BecauseCancelled, "", reason)
	default:
		k.keep(x, n, Keep{Cause: BecauseCancelled}, reason)
	}
}

// holdIfNeeded removes the date from a version's destruction if Schedule.causeToHold finds a cause, and reports whether it did. It
// runs after each report on the version, after a person withdraws a sign-off, and on the date. The event does not name the caller:
// see Misuse.
func (k *Key) holdIfNeeded(x *execution, n Version, caller Actor) bool {
	v, _ := k.Version(n)
	cause, why := x.state.Schedule().causeToHold(k, &v, x.state.now)
	if cause == "" {
		return false
	}
	v.addEvidence(x, v.evidenceOfHold(cause, caller))
	x.emit(Event{
		Action: actionHold, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n,
		Reason: "its destruction waits for an officer, because " + why,
		Detail: "destroy_at=" + stampOrNone(v.DestroyAt) + " in_use=" + string(cause),
	})
	v.Held = &HeldDestruction{Cause: cause, Wait: max(v.DestroyAt.Sub(v.ChangedAt), 0)}
	v.DestroyAt = 0
	k.putVersion(x, v)
	return true
}

// causeToHold returns why a version's destruction must be held at the given time, as a cause and as a clause for messages. Both are
// empty if the destruction need not be held.
func (s Schedule) causeToHold(k *Key, v *KeyVersion, at Time) (cause FateCause, why string) {
	// The period of protect_in_use counts back from the order, because no caller could use the version afterwards.
	cause, why = s.state.whyInUse(k, v, v.ChangedAt)
	askedSinceRestore := v.DestructionInterrupted() && cause == BecauseAsked // without a hold, the class would begin the wait again
	switch {
	case v.DestroyAt.IsZero() && !askedSinceRestore:
		return "", ""
	case cause != "":
		return cause, why
	case v.DestroyIfFinished && !s.Finish(k, v).Reached(at):
		return BecauseUnfinished, "it is no longer finished"
	case v.DestroyUnlessKept && s.Kept(k, v) != nil:
		return BecauseUnfinished, "it is kept"
	}
	return "", ""
}

// evidenceOfHold returns the evidence that the hold of a destruction adds. It is empty if only a doubt has caused the hold.
func (v *KeyVersion) evidenceOfHold(cause FateCause, caller Actor) Keep {
	switch {
	case cause == BecauseAsked || cause == BecauseUsed:
		return Keep{Cause: cause, Caller: caller}
	case v.Kept != nil && v.Kept.Cause == BecauseRead: // a held version must stay kept even if the lifetime grows
		return Keep{Cause: BecauseUsed, Caller: v.Kept.Caller}
	case cause == BecauseUnfinished && (v.signOffWithdrawnFor(BecauseSearched) || v.signOffWithdrawnFor(BecauseWritten)):
		return Keep{}
	}
	return Keep{Cause: BecauseHeld}
}

// resumeAfterCompromise gives a held destruction a date again, because protect_in_use does not protect a compromised version. It
// does so only for a destruction that a person has ordered by name, and reports whether it did.
func (v *KeyVersion) resumeAfterCompromise(x *execution, k *Key) bool {
	if v.Held == nil || v.DestroysConditionally() {
		return false
	}
	// The former date may have passed. A report of a compromise needs no approval, so it must not destroy anything at once.
	v.DestroyAt = x.state.now.Add(max(v.Held.Wait, x.state.Classes().Record(k.Class).MinDestroyWait))
	v.Held = nil
	return true
}

// applyReport applies a node's report of calls to a version. RecordUse has put the report into the ledger already.
func (k *Key) applyReport(x *execution, used UsedVersion) {
	if !x.state.keepsVersions() {
		k.applyReportBelowLevel6(x, used)
		return
	}
	k.recordWrite(x, used)
	if !k.withdrawIfCalled(x, used) {
		k.keepIfCalled(x, used)
	}
	k.withdrawIfDoubted(x, used)
	k.holdIfNeeded(x, used.Version, used.By)
}

// recordWrite starts a replaced version's data lifetime again.
func (k *Key) recordWrite(x *execution, used UsedVersion) {
	v, _ := k.Version(used.Version)
	// An issuer is exempt, because its replaced versions go on signing status.
	if written := min(used.WroteAt, x.state.now); written.After(v.WrittenAt) && k.Issues == "" {
		v.WrittenAt = written
		k.putWithoutRevision(x, v)
	}
}

// withdrawIfCalled treats any call after a sign-off as evidence, and reports whether there was such a call.
func (k *Key) withdrawIfCalled(x *execution, used UsedVersion) bool {
	v := k.VersionRecord(used.Version)
	// A failed search withdraws a sign-off without proving it wrong. A later call still counts against that sign-off, so that stray
	// searches cannot hide real evidence.
	wasSignedOff := v.SignedOff() || v.signOffWithdrawnFor(BecauseSearched)
	switch {
	case wasSignedOff && used.Asked:
		k.withdrawSignOff(x, used.Version, BecauseAsked, used.By, "a caller with the right asked for it")
	case wasSignedOff && used.At.After(v.SignOff.At):
		k.withdrawSignOff(x, used.Version, BecauseUsed, used.By, "it was used")
	default:
		return false
	}
	return true
}

// keepIfCalled handles a call that contradicts no sign-off. The call keeps the version if it comes during the wait of an order with a
// condition, or after the version's data lifetime.
func (k *Key) keepIfCalled(x *execution, used UsedVersion) {
	v := k.VersionRecord(used.Version)
	if used.Asked && v.DestroysConditionally() && x.state.Schedule().Kept(k, v) == nil {
		k.keep(x, used.Version, Keep{Cause: BecauseAsked, Caller: used.By}, "a caller with the right asked for it")
		return
	}
	k.keepIfReadLate(x, used.Version, min(used.At, x.state.now), used.By)
}

// keepIfReadLate keeps a version if a read at the given time shows its data lifetime to be too short.
func (k *Key) keepIfReadLate(x *execution, n Version, at Time, caller Actor) {
	const reason = "it was read after its data lifetime"
	v, _ := k.Version(n)
	class := x.state.Classes().Record(k.Class)
	evidence, late := x.state.Schedule().lateRead(class, k, &v, at)
	evidence.Caller = caller
	switch kept := v.keptIn(class); {
	case !late:
	case v.SignedOff(): // the read came first, so the range would have skipped the version
		k.withdrawSignOff(x, n, BecauseUsed, caller, reason)
	case kept == nil:
		k.keep(x, n, evidence, reason)
	case kept.Cause == BecauseRead && evidence.Age > kept.Age: // it stays kept until a lifetime covers the latest read
		v.Kept = &Keep{Cause: BecauseRead, At: kept.At, Caller: kept.Caller, Age: evidence.Age}
		k.putWithoutRevision(x, v)
	}
}

// withdrawIfDoubted withdraws a sign-off without keeping the version, so the next range may sign it off again.
func (k *Key) withdrawIfDoubted(x *execution, used UsedVersion) {
	switch v := k.VersionRecord(used.Version); {
	case !v.SignedOff():
	case used.Searched:
		k.withdrawSignOff(x, v.Version, BecauseSearched, "", "a search that found no version may have been for it")
	case !used.WroteAt.IsZero() && !x.state.Schedule().UnmovedWrite(k, v).IsZero(): // the range would have skipped it
		k.withdrawSignOff(x, v.Version, BecauseWritten, "", "a write from before its sign-off was reported afterwards")
	}
}

// keepOutlived checks the reads that the ledger already has against a data lifetime that is new to these keys, or shorter than
// before. Otherwise the order of a read and a change of the class would decide whether data is lost.
func (x *execution) keepOutlived(keys func(func(*Key) bool)) {
	var names []KeyName
	for k := range keys {
		if len(x.state.Schedule().usesPastLifetime(x.state.Classes().Record(k.Class), k)) > 0 {
			names = append(names, k.Name)
		}
	}
	for _, name := range names {
		k, _ := x.state.Key(name)
		for _, use := range x.state.Schedule().usesPastLifetime(x.state.Classes().Record(k.Class), &k) {
			k.keepIfReadLate(x, use.Version, use.LastUsed, "")
			k.holdIfNeeded(x, use.Version, "")
		}
	}
}

// withdrawAllSignOffs withdraws every sign-off after the cluster has lost entries, because any lost entry may have withdrawn a
// sign-off.
func (x *execution) withdrawAllSignOffs() {
	var signed []Key
	x.state.scanKeys(func(name KeyName, k *Key) bool {
		if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.SignedOff() }) {
			signed = append(signed, *x.state.KeyRecord(name))
		}
		return true
	})
	for _, k := range signed {
		for _, v := range k.Versions {
			if v.SignedOff() {
				k.withdrawSignOff(x, v.Version, BecauseRestored, "", "whether it was used after its sign-off is not known")
			}
		}
	}
}

// interruptWait removes the date from a destruction in a new epoch, because the destruction's cancellation may be lost. It reports
// whether it changed the version. A class with auto_destroy begins the wait of a finished version again (DestructionInterrupted).
// Every other destruction waits for a person.
func (v *KeyVersion) interruptWait() bool {
	if v.State != StateDestroyScheduled || (v.DestroyAt.IsZero() && v.Held == nil) {
		return false
	}
	if v.DestroyIfFinished && v.Held != nil { // without the hold, its class would schedule it again
		return false
	}
	v.DestroyAt = 0
	v.Held = nil
	v.InUseOverridden = false
	return true
}

// repeatHold applies a hold from the log of a lost epoch. The version is kept even if the backup is older than the destruction.
func (k *Key) repeatHold(x *execution, n Version, cause FateCause, reason string) {
	v, _ := k.Version(n)
	// A destruction that a person has ordered by name gets no hold, because a report of a compromise would give it a date
	// again, and its cancellation may be lost.
	if v.DestroyIfFinished && v.State == StateDestroyScheduled {
		v.Held = &HeldDestruction{Cause: cause}
	}
	evidence := v.evidenceOfHold(cause, "")
	v.addEvidence(x, evidence)
	v.spareHeldBelowLevel6(x, evidence.Cause)
	k.putVersion(x, v)
	x.emit(Event{
		Action: actionHold, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, Reason: reason,
		Detail: "destroy_at=none in_use=" + string(cause),
	})
}

// putWithoutRevision stores a version without giving the key a new revision. Otherwise a caller could make every update of the key fail,
// simply by using the key.
func (k *Key) putWithoutRevision(x *execution, v KeyVersion) {
	k.Versions = slices.Clone(k.Versions)
	k.Versions[v.Version-1] = v
	x.state.setKey(*k)
}
