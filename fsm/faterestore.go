package fsm

import "time"

// lostEvidence is a sign that a key version is still needed, which was logged after the backup was taken and which a restore must repeat.
// It stands for one event: a sign-off was withdrawn, a destruction was held, or a version was marked as kept. It is parsed from the event's
// text, because the text includes the cause at every feature level. It is never encoded.
type lostEvidence struct {
	action  Action // says which of the three kinds of event was parsed
	name    KeyName
	version Version
	cause   FateCause
	age     time.Duration
	reason  string
}

func (lostEvidence) apply(*execution) error { return invalid("only a restore repeats evidence") }

// replay applies the evidence to the restored state. The original event may have withdrawn a sign-off or held a destruction that is itself
// newer than the backup. The evidence is therefore applied even if the restored version has neither.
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
