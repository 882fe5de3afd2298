package fsm

import (
	"slices"
	"time"
)

// FateCause is why a version's sign-off was withdrawn, why the version is kept, or why its destruction is held. The values are
// stored, and appear in events and in the API.
type FateCause string

// These causes are evidence that a version is needed. They keep it, and withdraw its sign-off.
const (
	BecauseRead      FateCause = "read"      // it was read after its data lifetime
	BecauseHeld      FateCause = "held"      // its destruction was held, and no call is known to have caused that
	BecauseUsed      FateCause = "used"      // a call succeeded
	BecauseAsked     FateCause = "asked"     // its state refused a caller who had the right
	BecauseOrdered   FateCause = "command"   // a person withdrew its sign-off, or confirmed that it stays
	BecauseCancelled FateCause = "cancelled" // a person cancelled its destruction
)

// These causes are only doubts. They withdraw a sign-off, and do not keep the version.
const (
	BecauseSearched FateCause = "searched" // see UsedVersion.Searched
	BecauseWritten  FateCause = "written"  // see Schedule.UnmovedWrite
	BecausePrimary  FateCause = "primary"  // it became the primary version again
	BecauseRestored FateCause = "restored" // the cluster lost entries, which may have withdrawn the sign-off
)

// These causes hold a destruction, as BecauseUsed and BecauseAsked do.
const (
	BecauseHandedOut  FateCause = "handed-out" // its clients keep the secret, and may call only when they start
	BecauseUnrecorded FateCause = "unrecorded" // uses within the period of protect_in_use may have been lost
	BecauseUnfinished FateCause = "unfinished" // the condition of a job's or a class's order is no longer true
)

// keepRanks decides which of two causes a version records. A read ranks lowest, because a longer lifetime cancels it. A person's
// decision ranks highest, because it answers the warning about a call. Only evidence has a rank.
var keepRanks = map[FateCause]int{
	BecauseRead: 1, BecauseHeld: 2, BecauseUsed: 3, BecauseAsked: 3, BecauseOrdered: 4, BecauseCancelled: 4,
}

func (c FateCause) isEvidence() bool { return keepRanks[c] != 0 }

// ByCall reports whether a call is the cause, so that no person has decided yet.
func (c FateCause) ByCall() bool { return c == BecauseRead || c == BecauseUsed || c == BecauseAsked }

// Keep is the evidence that a version is needed. No range and no lifetime finishes such a version.
type Keep struct {
	Cause FateCause `cbor:"1,keyasint,omitempty"`
	At    Time      `cbor:"2,keyasint,omitempty"`
	// Caller is the identity that made the call, or empty if that is not known. No event names the caller: see Misuse.
	Caller Actor `cbor:"3,keyasint,omitempty"`
	// Age is set for BecauseRead. It is the time from the version's last write to its latest read.
	Age time.Duration `cbor:"4,keyasint,omitempty"`
}

// actionKeep logs evidence that has neither withdrawn a sign-off nor held a destruction.
const actionKeep Action = "key.keep"

// Kept returns why a version is kept, or nil. The result must not be modified.
func (s Schedule) Kept(k *Key, v *KeyVersion) *Keep {
	if v.Kept == nil {
		return nil
	}
	return v.keptIn(s.state.Classes().Record(k.Class))
}

// keptIn is like Schedule.Kept, but takes the class, which may be nil. A late read keeps the version unless the class has a data
// lifetime that covers the read.
func (v *KeyVersion) keptIn(c *Class) *Keep {
	if v.Kept == nil || v.State >= StateDestroying {
		return nil
	}
	if v.Kept.Cause == BecauseRead && c != nil && c.DataLifetime >= v.Kept.Age {
		return nil
	}
	return v.Kept
}

// UndecidedEvidence returns the evidence of a call on which no person has decided yet, or nil. Ordering the destruction by name counts as a
// decision.
func (s Schedule) UndecidedEvidence(k *Key, v *KeyVersion) *Keep {
	if kept := s.Kept(k, v); kept != nil && kept.Cause.ByCall() && v.DestroyAt.IsZero() {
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
