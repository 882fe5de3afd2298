package fsm

import (
	"slices"
	"time"
)

// FateCause is why a version's sign-off was withdrawn, why the version is kept, or why its destruction is held. The values are
// stored, and appear in events and in the API.
type FateCause string

// These causes are evidence that a version is still needed. Each of them marks the version as kept, and withdraws its sign-off.
const (
	BecauseRead      FateCause = "read"      // the version was used to read data after its data lifetime had ended
	BecauseHeld      FateCause = "held"      // the version's destruction was held, but not because of a known call
	BecauseUsed      FateCause = "used"      // a call used the version successfully
	BecauseAsked     FateCause = "asked"     // an authorised caller was refused because of the version's state
	BecauseOrdered   FateCause = "command"   // a person withdrew the version's sign-off, or confirmed that the version must stay
	BecauseCancelled FateCause = "cancelled" // a person cancelled the version's destruction
)

// These causes are only doubts: the version may be needed, but nothing proves it. Each of them withdraws a sign-off, but does not mark the
// version as kept.
const (
	BecauseSearched FateCause = "searched" // a failed search may have been meant for the version: see UsedVersion.Searched
	BecauseWritten  FateCause = "written"  // the version protected new data after it was replaced: see Schedule.WriteMissedByRewrapAt
	BecausePrimary  FateCause = "primary"  // the version became the primary version again
	BecauseRestored FateCause = "restored" // the cluster lost log entries, which may have withdrawn the sign-off
	BecauseRecalled FateCause = "recalled" // a person cancelled the retirement of the key's folder
)

// These causes stop a scheduled destruction, which is then held. BecauseUsed and BecauseAsked can do that too.
const (
	BecauseHandedOut  FateCause = "handed-out" // clients keep a copy of the secret, and may fetch it only when they start
	BecauseUnrecorded FateCause = "unrecorded" // the record of uses may be incomplete for the period of protect_in_use
	BecauseUnfinished FateCause = "unfinished" // the destruction was ordered on a condition that is now false
)

// keepRanks decides which cause is recorded when there are two reasons to keep a version: the higher rank wins. A late read ranks lowest,
// because it stops counting if the class gets a longer data lifetime. A person's decision ranks highest, because it settles the warning
// that a call has raised. Causes that are not evidence have no rank.
var keepRanks = map[FateCause]int{
	BecauseRead: 1, BecauseHeld: 2, BecauseUsed: 3, BecauseAsked: 3, BecauseOrdered: 4, BecauseCancelled: 4,
}

func (c FateCause) isEvidence() bool { return keepRanks[c] != 0 }

// IsClientCall reports whether the cause is a client's call to the version. If so, no person has yet decided what should happen to the
// version.
func (c FateCause) IsClientCall() bool {
	return c == BecauseRead || c == BecauseUsed || c == BecauseAsked
}

// Keep records the evidence that a key version is still needed. A version with such a record is called kept. Neither the sign-off of a
// range nor the end of its data lifetime makes a kept version finished.
type Keep struct {
	Cause FateCause `cbor:"1,keyasint,omitempty"`
	At    Time      `cbor:"2,keyasint,omitempty"`
	// Caller is the identity whose call is the evidence, or empty if that is not known. Events never name this identity, because it may be
	// able to read the lifecycle log: see Misuse.
	Caller Actor `cbor:"3,keyasint,omitempty"`
	// Age is set for BecauseRead. It is the time from the version's last write to its latest read.
	Age time.Duration `cbor:"4,keyasint,omitempty"`
}

// actionKeep is the action of the event that marks a version as kept. It is used only if the evidence has neither withdrawn a sign-off nor
// held a destruction, because those have their own events.
const actionKeep Action = "key.keep"

// Kept returns why a version is kept, or nil. The result must not be modified.
func (s Schedule) Kept(k *Key, v *KeyVersion) *Keep {
	if v.Kept == nil {
		return nil
	}
	return v.keepEvidence(s.state.Classes().Record(k.Class))
}

// keepEvidence implements Schedule.Kept for the given class, which may be nil. A version that was kept because of a late read stops being
// kept if the class's data lifetime is now long enough to include that read.
func (v *KeyVersion) keepEvidence(c *Class) *Keep {
	if v.Kept == nil || v.State >= StateDestroying {
		return nil
	}
	if v.Kept.Cause == BecauseRead && c != nil && c.DataLifetime >= v.Kept.Age {
		return nil
	}
	return v.Kept
}

// UndecidedEvidence returns why a version is kept, if a client's call caused that and no person has yet decided what to do about it.
// Otherwise it returns nil. A person who schedules the version's destruction by name has made a decision.
func (s Schedule) UndecidedEvidence(k *Key, v *KeyVersion) *Keep {
	if kept := s.Kept(k, v); kept != nil && kept.Cause.IsClientCall() && v.DestroyAt.IsZero() {
		return kept
	}
	return nil
}

// checkNotKept refuses a command with UnlessKept if one of its versions is kept.
func (c ChangeKey) checkNotKept(x *execution, k *Key, versions []Version) error {
	switch {
	case !c.UnlessKept:
		return nil
	case (c.Action != ActionDeactivate && c.Action != ActionDestroy) || c.OverrideInUse:
		return invalid("only a deactivation, or a destruction without an override, can depend on a version not being kept")
	}
	kept := func(n Version) bool { return x.state.Schedule().Kept(k, k.VersionRecord(n)) != nil }
	if i := slices.IndexFunc(versions, kept); i >= 0 {
		return k.errKept(versions[i])
	}
	return nil
}

func (k *Key) errKept(n Version) error {
	return refuse(CodeState, "key %s version %d is kept, because it was seen to be needed: see why (conclave key dependants)",
		k.Name, n)
}
