package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// A class with ProtectInUse keeps a version that is in use from being destroyed. One function, State.whyInUse, decides whether a version
// is in use. It is asked when the destruction is ordered, when a node reports on the version, and on the date. The protection needs
// no check of the feature level, because no class has the setting below level 4. State.whyInUse checks the level only to word its
// reason: events carry that text, so old entries must replay with the old wording.

// HeldDestruction is a destruction that has lost its date, because the version is in use or the order's condition no longer holds.
type HeldDestruction struct {
	Cause FateCause `cbor:"1,keyasint,omitempty"`
	// Wait is the waiting period that was ordered. It starts again if the version is reported as compromised.
	Wait time.Duration `cbor:"2,keyasint,omitempty"`
}

// Protects reports whether the key's class keeps the version from being destroyed while it is in use.
func (s *State) Protects(k *Key, v *KeyVersion) bool {
	class := s.Classes().Record(k.Class)
	return class != nil && class.ProtectInUse != 0 && v.State < StateDestroying && v.CompromisedAt.IsZero() && !v.InUseOverridden
}

// whyInUse returns why a destruction that is ordered at the given time needs an override, as a cause and as a clause for messages. Both
// are empty if no override is needed.
func (s *State) whyInUse(k *Key, v *KeyVersion, ordered Time) (FateCause, string) {
	if !s.Protects(k, v) {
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
	case k.Kind().HandedOut():
		return BecauseHandedOut, "it is handed out to clients"
	case recent(since) && v.CreatedAt.Before(since):
		return BecauseUnrecorded, "the record of its uses is complete only since " + stamp(since)
	}
	return "", ""
}

// usesRecordedSince returns the time from which the ledger has all uses of a class's keys. A node normally reports within seconds, but a
// node that decrypted without a quorum and was then removed has never reported those uses.
func (s *State) usesRecordedSince(class *Class) Time {
	if former := s.cluster.Former; class.DecryptWithoutQuorum != 0 && len(former) > 0 {
		return max(s.ledger.Since, former[len(former)-1].LeftAt)
	}
	return s.ledger.Since
}

// NeedsOverride returns the refusal to destroy a version (0: the whole key) that is in use, or nil. It also answers for an active version,
// so that a caller can ask before it stops the key.
func (s *State) NeedsOverride(k *Key, version Version, now Time) error {
	target := suggest.Args("%s", k.Name)
	if version != 0 {
		target = target.With("--version %d", version)
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if cause, why := s.whyInUse(k, v, now); cause != "" && v.DestroyAt.IsZero() && (version == 0 || version == v.Version) {
			return refuse(CodeState, "class %s protects key %s version %d, because %s; to destroy it anyway, run: %s", k.Class,
				k.Name, v.Version, why, suggest.Command("conclave key destroy %s --override-in-use --reason WHY", target))
		}
	}
	return nil
}

// DependsOnUses returns the key whose latest uses decide the command, or nil. The proposer should have the nodes report them first.
func (s *State) DependsOnUses(c Command) *Key {
	var (
		k       *Key
		version Version
	)
	if signOff, is := c.(SignOff); is { // an earlier use that is reported late must not withdraw the sign-off
		return s.KeyRecord(signOff.Name)
	}
	if order, is := c.(ChangeKey); is && (order.IfFinished || order.UnlessKept) {
		return s.KeyRecord(order.Name)
	} else if is && order.Action == ActionDestroy && !order.OverrideInUse {
		k, version = s.KeyRecord(order.Name), order.Version
	} else if due, is := c.(ExecuteDue); is && (due.Kind == DueDestroy || due.Kind == DueRetire) {
		if due.Kind == DueRetire {
			return s.KeyRecord(KeyName(due.Subject))
		}
		k, version = s.KeyRecord(KeyName(due.Subject)), due.Version
	}
	protected := func(v KeyVersion) bool {
		return (version == 0 || version == v.Version) && (s.Protects(k, &v) || v.DestroysConditionally())
	}
	if k == nil || !slices.ContainsFunc(k.Versions, protected) {
		return nil
	}
	return k
}

// checkInUse refuses to destroy a version that is in use, unless the command has a valid override. A restore may repeat any
// destruction, because the repeated destruction gets no date, and the next order is checked.
func (c ChangeKey) checkInUse(x *execution, k *Key) error {
	switch {
	case c.OverrideInUse && c.Action != ActionDestroy:
		return invalid("only destroy takes an override, not %s", c.Action.Verb())
	case c.OverrideInUse && strings.TrimSpace(c.Reason) == "":
		return invalid("an override needs a reason (--reason), which is recorded for auditors")
	case c.OverrideInUse || c.Action != ActionDestroy || x.alone:
		return nil
	}
	return x.state.NeedsOverride(k, c.Version, x.state.now)
}

// settleWait applies the command to the conditions and the hold of a version's destruction, and returns the text to add to the
// event's detail.
func (c ChangeKey) settleWait(x *execution, k *Key, v *KeyVersion) (detail string) {
	switch {
	case c.Action == ActionDestroy:
		detail = c.conditionDetail(x, k, v) // before the override hides that the version is in use
		v.beginWait(c)
	case c.Action == ActionCancelDestroy:
		v.endWait()
	case c.meaning() != ActionCompromise:
		detail = c.conditionDetail(x, k, v)
	case v.resumeAfterCompromise(x, k):
		detail = " destroy_at=" + stamp(v.DestroyAt)
	}
	return detail
}

// conditionDetail returns the part of an event's detail that says what has finished the version, or which use the command overrides.
func (c ChangeKey) conditionDetail(x *execution, k *Key, v *KeyVersion) string {
	switch {
	case c.OverrideInUse:
		if cause, _ := x.state.whyInUse(k, v, x.state.now); cause != "" {
			return " override=in-use in_use=" + string(cause)
		}
		return " override=in-use"
	case c.IfFinished:
		return " finished=" + string(x.state.Schedule().Finish(k, v).By)
	}
	return ""
}

// DestroysConditionally reports whether a job or a class has scheduled the version's destruction. From KeptLevel on, any call by a
// caller with the right holds such a destruction, whether or not the class protects versions in use.
func (v *KeyVersion) DestroysConditionally() bool {
	return v.State == StateDestroyScheduled && (v.DestroyIfFinished || v.DestroyUnlessKept)
}

// CountHeld returns how many versions have a HeldDestruction.
func (s Schedule) CountHeld() int { return s.state.heldDestructions }
