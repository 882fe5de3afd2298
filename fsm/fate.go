package fsm

import (
	"cmp"
	"slices"
)

// This file has every state transition that decides whether an old key version is destroyed. A version is finished once no data needs it.
// It is kept if there is evidence that data still needs it. It is held if its scheduled destruction was stopped. The rule is:
//
//	No job's range and no schedule destroys a held or kept version, and a call during the wait holds every destruction
//	unless a person has overridden that, or has ordered it for a compromised version.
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
// The constants of FateCause say which causes are evidence that a version is needed, and which are only doubts. What can hold a destruction
// depends on who ordered the destruction:
//
//	ordered by                 its condition       it begins from        it is held when the version is
//	a class with auto_destroy  DestroyIfFinished   FINISHED              called, no longer finished, or in use
//	a folder's retirement      DestroyIfFinished   FINISHED              the same, or when the retirement is cancelled
//	a job that retires         DestroyIfFinished   FINISHED              called, no longer finished, or in use
//	a job's idle time, a trim  DestroyUnlessKept   any but KEPT or HELD  called, kept, or in use
//	a person, by name          DestroyUnlessAsked  any                   called or kept after the order, or in use
//	a person, below level 7    none                any                   in use
//	a person, with override    InUseOverridden     any                   never
//
// State.whyInUse decides whether a version is "in use". A version never counts as in use if it is compromised, or if its class lacks
// protect_in_use.
//
// In this file, a method of KeyVersion changes a copy of the version, which the caller must store. A method of Key stores the key and logs
// the event itself.
//
// Feature levels below 6 have no kept versions, and fatelevels.go has their rules. fatereports.go and signoffrange.go decide what a node
// reports and proposes. personalorder.go has the terms of a person's order, and retirement.go those of a folder's retirement.
// fatedates.go computes the dates that users see.

// signOff records the statement that no data needs this old version any more, which makes the version finished. byName is true if the
// command named this version, and false if it gave a range of versions. A range never includes a kept version, because Schedule.Covers
// skips it. A sign-off by name applies to a kept version too, and overrules all earlier evidence that the version is needed.
func (v *KeyVersion) signOff(x *execution, byName bool) {
	v.SignOff = &SignOffRecord{At: x.state.now, By: x.entry.Actor}
	v.Kept = nil
	if byName {
		v.NamedAt = x.state.now
	}
	// The sign-off ends a hold, so that a class with auto_destroy can schedule the destruction again.
	//
	// From HoldLevel on, a range skips a held version. At level 6 it ends the hold if the version is not kept.
	if v.DestroyIfFinished && x.state.keepsVersions() {
		v.Held = nil
	}
}

// signOffWithFolder gives a version the sign-off of a folder's retirement, in place of any other. The schedule then destroys the version.
func (v *KeyVersion) signOffWithFolder(r Retirement, class *Class, now Time) {
	since := r.Since
	if v.SignedOff() { // a call that contradicts the earlier sign-off may be reported yet
		since = min(since, cmp.Or(v.SignOff.Since, v.SignOff.At))
	}
	v.SignOff = &SignOffRecord{
		At: now, By: r.By, Retirement: r.Index, Since: since, WaitFrom: r.waitFrom(class, now), DestroyFrom: r.Order.DestroyFrom,
	}
	v.Kept = nil
	v.NotBefore = 0
}

// withdrawSignOff cancels a version's sign-off. If the cause is evidence that the version is needed, it also marks the version as kept. The
// logged event includes a WithdrawSignOff command, so that any release can repeat the withdrawal when it restores a backup.
func (k *Key) withdrawSignOff(x *execution, n Version, cause FateCause, caller Actor, reason string) {
	v, _ := k.Version(n)
	v.SignOff = v.SignOff.withdrawnCopy(x.state.now, cause)
	v.addEvidence(x, Keep{Cause: cause, Caller: caller})
	v.spareCancelledBelowLevel6(x, cause)
	k.putVersion(x, v)
	// The event needs a command for a restore to repeat. If a person withdrew the sign-off, x.command already holds their command, and that
	// command has opened a barrier. In every other case, build an equivalent command here.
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

// keep marks a version as kept, which protects it from automatic destruction, and logs the evidence that it is still needed.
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

// addEvidence records evidence that a version is still needed: it marks the version as kept, and withdraws any sign-off. It does nothing if
// the cause is only a doubt (see FateCause). If the version is already kept, keepRanks decides which of the two causes is recorded.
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
	if v.awaitsObjections() && !v.DestroyAt.IsZero() {
		v.Objection = cmp.Or(v.Objection, evidence.Cause)
	}
	// Mark the entry as a restriction, so that its event is saved beside the backups.
	x.state.restriction = x.index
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

// beginWait starts the waiting period of a destruction, by copying the conditions of the destroy command into the version. They replace the
// conditions of any earlier command, and any hold ends. A kept version stays kept, but that holds the destruction only if the command has
// IfFinished or UnlessKept.
//
// The version's state and date are set elsewhere, by the function named "changed" in transitions.go.
func (v *KeyVersion) beginWait(x *execution, order ChangeKey) {
	v.endWait()
	v.DestroyIfFinished = order.IfFinished
	v.DestroyUnlessKept = order.UnlessKept
	v.InUseOverridden = order.OverrideInUse
	v.DestroyUnlessAsked = x.state.isPersonalOrder(order)
	v.DeclaredUnneeded = order.Unneeded
}

// endWait clears a version's conditions for destruction, and any hold. If a person has cancelled the destruction, the caller must then
// call keepAfterCancelledDestroy.
func (v *KeyVersion) endWait() {
	v.DestroyIfFinished = false
	v.DestroyUnlessKept = false
	v.InUseOverridden = false
	v.DestroyUnlessAsked = false
	v.Objection = ""
	v.DeclaredUnneeded = false
	v.Held = nil
}

// keepAfterCancelledDestroy marks a version as kept after a person has cancelled its destruction. Otherwise the next job that retires old
// versions would schedule the destruction again.
func (k *Key) keepAfterCancelledDestroy(x *execution, n Version) {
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

// holdIfNeeded stops a version's scheduled destruction if Schedule.causeToHold finds a cause, and reports whether it did. The held
// destruction loses its date.
//
// The check runs after each node's report about the version, after a person withdraws a sign-off, and when the destruction is due. The
// event does not name the caller who used the version, because that caller may be able to read the log: see Misuse.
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
	if x.state.holdsPersonalOrders() && cause != BecauseUnrecorded && cause != BecauseHandedOut {
		v.Held.Caller = caller
	}
	v.DestroyAt = 0
	k.putVersion(x, v)
	return true
}

// causeToHold returns why a version's destruction must not go ahead at the given time. cause is the value to store, and why is the same
// reason in words, for messages. Both are empty if the destruction need not be held.
func (s Schedule) causeToHold(k *Key, v *KeyVersion, at Time) (cause FateCause, why string) {
	// Look for uses in the protect_in_use period before the destruction was ordered (v.ChangedAt). The version has refused every use since
	// then.
	cause, why = s.state.whyInUse(k, v, v.ChangedAt)
	// A destruction that a restore has interrupted has no date. It still needs a hold if a caller has asked for the version, or else the
	// class would schedule it again.
	askedSinceRestore := v.DestructionInterrupted() && cause == BecauseAsked
	switch {
	case v.DestroyAt.IsZero() && !askedSinceRestore:
		return "", ""
	case cause != "":
		return cause, why
	case v.DestroyIfFinished && !s.Finish(k, v).Reached(at):
		return BecauseUnfinished, "it is no longer finished"
	case v.DestroyUnlessKept && s.Kept(k, v) != nil:
		return BecauseUnfinished, "it is kept"
	case v.DestroyIfFinished && s.isRetirementCancelled(k, v):
		return BecauseUnfinished, "the retirement of its folder was cancelled"
	case v.awaitsObjections():
		return s.causeToHoldPersonalOrder(k, v, at)
	}
	return "", ""
}

// evidenceOfHold returns the evidence to record when a version's destruction is held. That evidence makes the version kept. The result is
// empty if the hold was caused only by a doubt, such as a failed search.
func (v *KeyVersion) evidenceOfHold(cause FateCause, caller Actor) Keep {
	switch {
	case cause == BecauseAsked || cause == BecauseUsed:
		return Keep{Cause: cause, Caller: caller}
	case v.Kept != nil && v.Kept.Cause == BecauseRead:
		// Replace BecauseRead, which stops counting if the class gets a longer data lifetime. A held version must stay kept.
		return Keep{Cause: BecauseUsed, Caller: v.Kept.Caller}
	case cause == BecauseUnfinished && (v.signOffWithdrawnFor(BecauseSearched) || v.signOffWithdrawnFor(BecauseWritten)):
		return Keep{}
	}
	return Keep{Cause: BecauseHeld}
}

// resumeAfterCompromise schedules a held destruction again when the version is reported as compromised, because protect_in_use does not
// protect a compromised version. It acts only if a person ordered the destruction by naming the version, and not if a job or a class did.
// It reports whether it set a new date.
func (v *KeyVersion) resumeAfterCompromise(x *execution, k *Key) bool {
	if v.Held == nil || v.DestroysConditionally() {
		return false
	}
	// Start a whole new waiting period, because the original date may have passed. Reporting a compromise needs no approval, so the report
	// must not destroy anything at once.
	v.DestroyAt = x.state.now.Add(max(v.Held.Wait, x.state.Classes().Record(k.Class).MinDestroyWait))
	v.Held = nil
	return true
}

// applyReport updates a version's sign-off, kept mark and hold after a node has reported calls to the version. RecordUse has already stored
// the report in the ledger of uses.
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

// recordWrite notes that a replaced version has protected new data. The version's data lifetime then counts from that write.
func (k *Key) recordWrite(x *execution, used UsedVersion) {
	v, _ := k.Version(used.Version)
	// An issuer's key is exempt, because its replaced versions keep signing revocation status, such as CRLs.
	if written := min(used.WroteAt, x.state.now); written.After(v.WrittenAt) && k.Issues == "" {
		v.WrittenAt = written
		k.putWithoutRevision(x, v)
	}
}

// withdrawIfCalled withdraws a version's sign-off if a node reports a call to the version after the sign-off. Any such call is evidence
// that the version is still needed. It reports whether there was such a call.
func (k *Key) withdrawIfCalled(x *execution, used UsedVersion) bool {
	v := k.VersionRecord(used.Version)
	// A sign-off that a failed search has withdrawn still counts here. The search was only a doubt, and did not make the version kept. If
	// later calls were ignored, a stray search could hide real evidence that the version is needed.
	wasSignedOff := v.SignedOff() || v.signOffWithdrawnFor(BecauseSearched)
	switch {
	case wasSignedOff && used.Asked:
		k.withdrawSignOff(x, used.Version, BecauseAsked, used.By, "a caller with the right asked for it")
	case wasSignedOff && used.At.After(cmp.Or(v.SignOff.Since, v.SignOff.At)):
		k.withdrawSignOff(x, used.Version, BecauseUsed, used.By, "it was used")
	default:
		return false
	}
	return true
}

// keepIfCalled handles a reported call that has not withdrawn a sign-off. It marks the version as kept if the call holds its
// destruction, or if its data lifetime is over.
func (k *Key) keepIfCalled(x *execution, used UsedVersion) {
	v := k.VersionRecord(used.Version)
	firstEvidence := v.DestroysConditionally() && x.state.Schedule().Kept(k, v) == nil
	objects := v.awaitsObjections() && !v.DestroyAt.IsZero()
	switch at := min(used.At, x.state.now); {
	case used.Asked && (firstEvidence || objects):
		k.keep(x, used.Version, Keep{Cause: BecauseAsked, Caller: used.By}, "a caller with the right asked for it")
	case objects && at.After(v.ChangedAt): // on a node that had not heard of the order yet
		k.keep(x, used.Version, Keep{Cause: BecauseUsed, Caller: used.By}, "it was used")
	default:
		k.keepIfReadLate(x, used.Version, at, used.By)
	}
}

// keepIfReadLate marks a version as kept if it was used to read data after its data lifetime had ended. Such a read shows that the lifetime
// is too short. at is the time of the read.
func (k *Key) keepIfReadLate(x *execution, n Version, at Time, caller Actor) {
	const reason = "it was read after its data lifetime"
	v, _ := k.Version(n)
	class := x.state.Classes().Record(k.Class)
	evidence, late := x.state.Schedule().lateReadEvidence(class, k, &v, at)
	evidence.Caller = caller
	switch kept := v.keepEvidence(class); {
	case !late:
	case v.SignedOff():
		// The read happened before the sign-off, but was reported after it. Had the read been known, the sign-off of a range would have
		// skipped this version.
		k.withdrawSignOff(x, n, BecauseUsed, caller, reason)
	case kept == nil:
		k.keep(x, n, evidence, reason)
	case kept.Cause == BecauseRead && evidence.Age > kept.Age:
		// Record the greater age, so that the version stays kept until the class's data lifetime covers this latest read too.
		v.Kept = &Keep{Cause: BecauseRead, At: kept.At, Caller: kept.Caller, Age: evidence.Age}
		k.putWithoutRevision(x, v)
	}
}

// withdrawIfDoubted withdraws a sign-off if a node's report casts doubt on it, without proving that the version is needed. The version is
// not marked as kept, so a later sign-off of a range may include it again.
func (k *Key) withdrawIfDoubted(x *execution, used UsedVersion) {
	switch v := k.VersionRecord(used.Version); {
	case !v.SignedOff():
	case used.Searched:
		k.withdrawSignOff(x, v.Version, BecauseSearched, "", "a search that found no version may have been for it")
	case !used.WroteAt.IsZero() && !x.state.Schedule().WriteMissedByRewrapAt(k, v).IsZero():
		// Had this write been reported in time, the sign-off of a range would have skipped the version.
		k.withdrawSignOff(x, v.Version, BecauseWritten, "", "a write from before its sign-off was reported afterwards")
	}
}

// keepVersionsReadLate marks versions as kept if their recorded reads came after the end of their data lifetime. Call it when the given
// keys get a new or a shorter data lifetime. Without it, a late read would protect a version only if it came after the change of the class,
// and data could be lost.
func (x *execution) keepVersionsReadLate(keys func(func(*Key) bool)) {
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

// withdrawAllSignOffs withdraws the sign-offs of all versions of all keys. It runs when the cluster has lost log entries, because any of
// the lost entries may have withdrawn a sign-off.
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

// interruptWait removes the date from a scheduled destruction when a new epoch begins, for example after a restore. The lost log entries
// may have cancelled the destruction. It reports whether it changed the version.
//
// If the version is finished, a class with auto_destroy schedules the destruction again (see DestructionInterrupted). In every other case a
// person must do so.
func (v *KeyVersion) interruptWait() bool {
	if v.State != StateDestroyScheduled || (v.DestroyAt.IsZero() && v.Held == nil) {
		return false
	}
	if v.DestroyIfFinished && v.Held != nil { // leave the hold in place, or the class would schedule the destruction again
		return false
	}
	v.DestroyAt = 0
	v.Held = nil
	v.InUseOverridden = false
	return true
}

// repeatHold is used by a restore to repeat a hold of a version's destruction that happened after the backup was taken. The version is
// marked as kept even if its destruction was not yet scheduled in the backup.
func (k *Key) repeatHold(x *execution, n Version, cause FateCause, reason string) {
	v, _ := k.Version(n)
	// Do not set Held if a person ordered the destruction by naming the version. A report of a compromise gives such a held destruction a
	// new date, which would be wrong if a lost log entry had cancelled the destruction.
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
