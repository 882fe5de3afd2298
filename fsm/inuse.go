package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// This file implements Class.ProtectInUse, which prevents the destruction of a key version that is still in use. State.whyInUse alone
// decides whether a version is in use. It is called when a destruction is ordered, when a node reports calls to the version, and when the
// destruction is due.
//
// The protection needs no check of the feature level, because no class can have the setting below level 4. State.whyInUse checks the level
// only to choose the wording of its reason. Events contain that text, so old log entries must replay with the old wording.

// HeldDestruction records that a version's scheduled destruction was stopped, and no longer has a date. That happens if the version is in
// use, or if the destruction was ordered on a condition that is no longer true.
type HeldDestruction struct {
	Cause FateCause `cbor:"1,keyasint,omitempty"`
	// Wait is the length of the destruction's original waiting period. If the version is reported as compromised, the period starts again.
	Wait time.Duration `cbor:"2,keyasint,omitempty"`
	// Caller is the identity whose call caused the hold, or empty. Events never name it: see Keep.Caller.
	Caller Actor `cbor:"3,keyasint,omitempty" level:"7"`
}

// IsProtectedWhileInUse reports whether the key's class keeps the version from being destroyed while it is in use.
func (s *State) IsProtectedWhileInUse(k *Key, v *KeyVersion) bool {
	class := s.Classes().Record(k.Class)
	return class != nil && class.ProtectInUse != 0 && v.State < StateDestroying && v.CompromisedAt.IsZero() && !v.InUseOverridden
}

// whyInUse returns why a version counts as in use, so that destroying it needs an override. ordered is the time at which the destruction is
// ordered. The reason is returned twice: as a value to store, and in words for messages. Both are empty if no override is needed.
func (s *State) whyInUse(k *Key, v *KeyVersion, ordered Time) (FateCause, string) {
	if !s.IsProtectedWhileInUse(k, v) {
		return "", ""
	}
	class := s.Classes().Record(k.Class)
	recent := func(t Time) bool { return !t.IsZero() && ordered.Before(t.Add(class.ProtectInUse)) }
	use, _ := s.Ledger().Record(k.ID).Version(v.Version)
	switch since := s.usesRecordedSince(class); {
	case recent(use.LastAsked) && s.FeatureLevel() >= FinishedLevel:
		return BecauseAsked, "a caller with the right asked for it at " + stamp(use.LastAsked) + ", and was refused"
	case recent(use.LastAsked):
		return BecauseAsked, "a caller asked for it at " + stamp(use.LastAsked) + ", while it was scheduled for destruction"
	case recent(use.LastUsed):
		return BecauseUsed, "it was used at " + stamp(use.LastUsed)
	case k.Kind().HasFetchableSecret():
		return BecauseHandedOut, "it is handed out to clients"
	case recent(since) && v.CreatedAt.Before(since):
		return BecauseUnrecorded, "the record of its uses is complete only since " + stamp(since)
	}
	return "", ""
}

// usesRecordedSince returns the time since which the ledger is known to have every use of a class's keys. Nodes normally report uses within
// seconds. If the class allows decryption without a quorum, however, a node may have been removed before it could report. The record is
// then complete only since the last removal of a node.
func (s *State) usesRecordedSince(class *Class) Time {
	if former := s.cluster.Former; class.DecryptWithoutQuorum != 0 && len(former) > 0 {
		return max(s.ledger.Since, former[len(former)-1].LeftAt)
	}
	return s.ledger.Since
}

// CheckNotInUse returns an error if a version is in use, so that destroying it needs an override. Version 0 means every version of the key.
// It also works for a version that is still active, so a caller can check before it deactivates the key.
func (s *State) CheckNotInUse(k *Key, version Version, now Time) error {
	for i := range k.Versions {
		v := &k.Versions[i]
		cause, why := s.whyInUse(k, v, now)
		if cause == "" || !v.DestroyAt.IsZero() || (version != 0 && version != v.Version) {
			continue
		}
		override := suggest.Command("conclave key destroy %s --override-in-use --reason WHY", k.argsOf(version))
		remedy := "to destroy it anyway, run: " + override
		if s.holdsPersonalOrders() {
			first := "move the key to a class without protect_in_use"
			if until := s.ProtectedUntil(k, v); !until.IsZero() {
				first = "leave it unused, and order the destruction after " + stamp(until)
			}
			remedy = first + ". To erase it on a fixed date whatever callers do, run: " + override
		}
		return refuse(CodeState, "class %s protects key %s version %d, because %s; %s", k.Class, k.Name, v.Version, why, remedy)
	}
	return nil
}

// argsOf names a version of the key, or the whole key if version is 0, in a suggested command.
func (k *Key) argsOf(version Version) suggest.Part {
	if version == 0 {
		return suggest.Args("%s", k.Name)
	}
	return suggest.Args("%s --version %d", k.Name, version)
}

// ProtectedUntil returns the time from which the class's protect_in_use no longer protects a version that stays unused. The time may be in
// the past. It is zero if the class does not protect the version, or if no date ends the protection.
func (s *State) ProtectedUntil(k *Key, v *KeyVersion) Time {
	if !s.IsProtectedWhileInUse(k, v) || k.Kind().HasFetchableSecret() {
		return 0
	}
	class := s.Classes().Record(k.Class)
	use, _ := s.Ledger().Record(k.ID).Version(v.Version)
	latest := max(use.LastUsed, use.LastAsked)
	if since := s.usesRecordedSince(class); v.CreatedAt.Before(since) {
		latest = max(latest, since)
	}
	if latest.IsZero() {
		return 0
	}
	return latest.Add(class.ProtectInUse)
}

// KeyWhoseUsesAffect returns the key that a command is about, if recent uses of that key can change the command's outcome. Otherwise it
// returns nil. The proposer should have all nodes report their uses of that key before it proposes the command.
func (s *State) KeyWhoseUsesAffect(c Command) *Key {
	var (
		k       *Key
		version Version
		orders  bool // the command is a person's order, which a call can refuse or hold
	)
	if signOff, is := c.(SignOff); is { // otherwise the late report of an earlier use could withdraw the new sign-off
		return s.KeyRecord(signOff.Name)
	}
	if order, is := c.(ChangeKey); is && (order.IfFinished || order.UnlessKept) {
		return s.KeyRecord(order.Name)
	} else if is && order.Action == ActionDestroy && !order.OverrideInUse {
		k, version, orders = s.KeyRecord(order.Name), order.Version, s.isPersonalOrder(order)
	} else if due, is := c.(ExecuteDue); is && (due.Kind == DueDestroy || due.Kind == DueRetire) {
		if due.Kind == DueRetire {
			return s.KeyRecord(KeyName(due.Subject))
		}
		k, version = s.KeyRecord(KeyName(due.Subject)), due.Version
	}
	protected := func(v KeyVersion) bool {
		holdable := s.IsProtectedWhileInUse(k, &v) || v.CallsHoldDestruction() || (orders && v.CompromisedAt.IsZero())
		return (version == 0 || version == v.Version) && holdable
	}
	if k == nil || !slices.ContainsFunc(k.Versions, protected) {
		return nil
	}
	return k
}

// checkInUse refuses to destroy a version that is in use, unless the command has a valid override. The check is skipped during a restore.
// That is safe because a destruction that a restore repeats gets no date, and the command that later gives it a date is checked.
func (c ChangeKey) checkInUse(x *execution, k *Key) error {
	switch {
	case c.OverrideInUse && c.Action != ActionDestroy:
		return invalid("only destroy takes an override, not %s", c.Action.Verb())
	case c.OverrideInUse && strings.TrimSpace(c.Reason) == "":
		return invalid("an override needs a reason (--reason), which is recorded for auditors")
	case c.OverrideInUse || c.Action != ActionDestroy || x.alone:
		return nil
	}
	return x.state.CheckNotInUse(k, c.Version, x.state.now)
}

// updateDestructionWait updates a version's scheduled destruction for a ChangeKey command. Destroying begins the waiting period, cancelling
// ends it, and reporting a compromise may resume a held destruction. It returns the text to add to the event's detail.
func (c ChangeKey) updateDestructionWait(x *execution, k *Key, v *KeyVersion) (detail string) {
	switch {
	case c.Action == ActionDestroy:
		detail = c.conditionDetail(x, k, v) // must come first: once beginWait records an override, the version no longer counts as in use
		v.beginWait(x, c)
	case c.Action == ActionCancelDestroy:
		v.endWait()
	case c.meaning() != ActionCompromise:
		detail = c.conditionDetail(x, k, v)
	case v.resumeAfterCompromise(x, k):
		detail = " destroy_at=" + stamp(v.DestroyAt)
	}
	return detail
}

// conditionDetail returns text for the event's detail. For a command that overrides the protection of a version in use, the text says why
// the version was in use. For a command with IfFinished, it says why the version is finished.
func (c ChangeKey) conditionDetail(x *execution, k *Key, v *KeyVersion) string {
	switch {
	case c.OverrideInUse:
		if cause, _ := x.state.whyInUse(k, v, x.state.now); cause != "" {
			return " override=in-use in_use=" + string(cause)
		}
		return " override=in-use"
	case c.IfFinished:
		return " finished=" + string(x.state.Schedule().Finish(k, v).By)
	case c.Unneeded:
		return " unneeded=declared"
	}
	return ""
}

// DestroysConditionally reports whether a job or a class, and not a person, has scheduled the version's destruction. From KeptLevel on, any
// call to the version by an authorised caller holds such a destruction, even in a class without protect_in_use.
func (v *KeyVersion) DestroysConditionally() bool {
	return v.State == StateDestroyScheduled && (v.DestroyIfFinished || v.DestroyUnlessKept)
}

// CallsHoldDestruction reports whether the version is scheduled for destruction on terms under which a call holds that, in any class.
func (v *KeyVersion) CallsHoldDestruction() bool {
	return v.DestroysConditionally() || v.awaitsObjections()
}

// CountHeld returns how many versions have a HeldDestruction.
func (s Schedule) CountHeld() int { return s.state.heldDestructions }
