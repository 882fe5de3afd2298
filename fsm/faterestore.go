package fsm

import "time"

// lostEvidence is a withdrawn sign-off, a hold or a keep in the log of a lost epoch. It is parsed from the event's text, which has
// the cause at every feature level. It is never encoded.
type lostEvidence struct {
	action  Action // of the event
	name    KeyName
	version Version
	cause   FateCause
	age     time.Duration
	reason  string
}

func (lostEvidence) apply(*execution) error { return invalid("only a restore repeats evidence") }

// replay applies the evidence to the restored state. It does not require the sign-off or the destruction that the evidence
// contradicted, because they may be newer than the backup.
func (c lostEvidence) replay(r *restore) Taken {
	found := r.livingKey(c.name)
	if found.lacks(c.version) || found.VersionRecord(c.version).State >= StateDestroying || r.state.FeatureLevel() < FinishedLevel {
		return Taken{}
	}
	k := *found
	switch cause := c.cause; {
	case c.action == actionKeep:
		k.keep(r.execution, c.version, Keep{Cause: c.cause, Age: c.age}, c.reason)
	case c.action == actionHold:
		k.repeatHold(r.execution, c.version, c.cause, c.reason)
	case cause.isEvidence() || cause == BecauseSearched || k.VersionRecord(c.version).SignedOff():
		k.withdrawSignOff(r.execution, c.version, cause, "", c.reason)
	default:
		return Taken{}
	}
	return Taken{Applied: true}
}
