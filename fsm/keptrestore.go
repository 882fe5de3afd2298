package fsm

import "time"

// lostEvidence is a withdrawal, a hold or a keep in the log of a lost epoch. It is read from the event's text, which has the cause
// at every feature level, and is never encoded.
type lostEvidence struct {
	action  Action // of the event
	name    KeyName
	version Version
	cause   FateCause
	age     time.Duration
	reason  string
}

func (lostEvidence) apply(*execution) error { return invalid("only a restore repeats evidence") }

// replay does not need the sign-off or the destruction that the evidence was against: they may be newer than the backup.
func (c lostEvidence) replay(r *restore) Taken {
	found := r.livingKey(c.name)
	if found.lacks(c.version) || found.VersionRecord(c.version).State >= StateDestroying || r.state.FeatureLevel() < FinishedLevel {
		return Taken{}
	}
	k := *found
	switch cause := c.cause; {
	case c.action == actionKeep:
		k.keepVersion(r.execution, c.version, Keep{Cause: c.cause, Age: c.age}, c.reason)
	case c.action == actionHold:
		c.holdAgain(r.execution, &k)
	case keepRanks[cause] != 0 || cause == BecauseSearched || k.VersionRecord(c.version).SignedOff():
		k.withdrawSignOff(r.execution, c.version, cause, "", c.reason)
	default:
		return Taken{}
	}
	return Taken{Applied: true}
}

// holdAgain leaves a destruction that a person has ordered by name without a hold, because a report of a compromise would give
// it a date again, and its cancellation may be lost.
func (c lostEvidence) holdAgain(x *execution, k *Key) {
	v, _ := k.Version(c.version)
	if v.DestroyIfFinished && v.State == StateDestroyScheduled {
		v.Held = &HeldDestruction{Cause: c.cause}
	}
	evidence := v.evidenceOfHold(c.cause, "")
	v.keep(x, evidence)
	if x.state.FeatureLevel() < KeptLevel { // only a new sign-off finishes a spared version
		v.Spared = true
		if v.SignedOff() {
			v.SignOff = v.SignOff.withdrawn(x.state.now, evidence.Cause)
		}
	}
	k.putVersion(x, v)
	x.emit(Event{
		Action: actionHold, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: c.version, Reason: c.reason,
		Detail: "destroy_at=none in_use=" + string(c.cause),
	})
}
