package fsm

import (
	"github.com/conclave-vault/conclave/internal/suggest"
)

// This file has the terms of a destruction that a person orders by naming a version or a key. From HoldLevel on they apply in every class:
//
//   - The order is refused for a version that data may still need, unless the version is finished or the person declares it unneeded.
//   - A call or a keep after the order holds the destruction. Earlier evidence does not, because the person has overruled it.
//
// Neither applies to a compromised version, because its attacker could then prevent the erasure. Class.ProtectInUse adds to these terms:
// see inuse.go.

// RecentUse is for how long after its last use a version counts as needed. It covers a job that runs once a month.
const RecentUse = 30 * day

func (s *State) holdsPersonalOrders() bool { return s.FeatureLevel() >= HoldLevel }

// isPersonalOrder reports whether a destruction gets the terms of this file. The nodes replace the cluster's own keys, and no person could
// release a hold of those.
func (s *State) isPersonalOrder(c ChangeKey) bool {
	return s.holdsPersonalOrders() && c.Action == ActionDestroy && !c.IfFinished && !c.UnlessKept && !c.OverrideInUse && !c.Name.Own()
}

// awaitsObjections reports whether a person has ordered the version's destruction, and a call or a keep can hold it.
func (v *KeyVersion) awaitsObjections() bool {
	return v.State == StateDestroyScheduled && v.DestroyUnlessAsked && v.CompromisedAt.IsZero()
}

// whyNeeded returns why data may still need a version whose destruction a person orders at the time ordered, as a value to store and in
// words. Both are empty if the order needs no statement. A refused call counts only if countsRefusals is set.
func (s *State) whyNeeded(k *Key, v *KeyVersion, ordered, now Time, countsRefusals bool) (FateCause, string) {
	if !k.Processes() || !v.CompromisedAt.IsZero() || s.Schedule().Finish(k, v).Reached(now) {
		return "", ""
	}
	recent := func(t Time) bool { return !t.IsZero() && ordered.Before(t.Add(RecentUse)) }
	use, _ := s.Ledger().Record(k.ID).Version(v.Version)
	since := s.usesRecordedSince(s.Classes().Record(k.Class))
	hasGap := v.CreatedAt.Before(since) && (since != s.ledger.Since || !s.recordsWholeLife(v))
	switch {
	// These callers keep the secret, or call only when a machine starts, so no idle time shows that they are gone.
	case k.Kind().HasFetchableSecret():
		return BecauseHandedOut, "it is a KMIP object, which its client may fetch only when it starts"
	case k.Kind().Allows(OpTangRecover):
		return BecauseHandedOut, "it unlocks disks by Tang, which a machine asks for only when it starts"
	case v.Dates != nil && !v.Dates.ExportedAt.IsZero():
		return BecauseHandedOut, "it was exported at " + stamp(v.Dates.ExportedAt) + ", and its holder may fetch it only when it starts"
	case recent(use.LastUsed):
		return BecauseUsed, "it was used at " + stamp(use.LastUsed)
	case recent(use.LastAsked) && countsRefusals:
		return BecauseAsked, "a caller with the right asked for it at " + stamp(use.LastAsked)
	case recent(since) && hasGap && !v.ActivatedAt.IsZero():
		return BecauseUnrecorded, "the record of its uses is complete only since " + stamp(since)
	}
	return "", ""
}

// CheckUnneeded returns an error if a person's order to destroy a version would need a sign-off or ChangeKey.Unneeded. Version 0 means
// every version of the key. It also works for a version that is still active, so a caller can check before it deactivates the key.
func (s *State) CheckUnneeded(k *Key, version Version, now Time) error {
	if !s.isPersonalOrder(ChangeKey{Name: k.Name, Action: ActionDestroy}) {
		return nil
	}
	for i := range k.Versions {
		v := &k.Versions[i]
		if (version != 0 && version != v.Version) || v.State >= StateDestroying || !v.DestroyAt.IsZero() {
			continue
		}
		// A person who orders a held destruction again has seen the call that held it.
		cause, why := s.whyNeeded(k, v, now, now, v.Held == nil)
		if cause == "" {
			continue
		}
		step := suggest.Command("conclave key destroy %s --unneeded", k.argsOf(version))
		if version != 0 && version < k.Primary {
			step = suggest.Command("conclave key sign-off %s --reason WHY", k.argsOf(version))
		}
		return refuse(CodeState, "stored data may need key %s version %d, because %s; a call during the wait holds a destruction, but "+
			"data that nobody reads is lost. When no data needs it, say so: %s", k.Name, v.Version, why, step)
	}
	return nil
}

// checkUnneeded refuses a person's order for a version that data may still need. A restore skips the check, as it does in checkInUse.
func (c ChangeKey) checkUnneeded(x *execution, k *Key) error {
	switch {
	case c.Unneeded && (c.Action != ActionDestroy || c.IfFinished || c.UnlessKept):
		return invalid("only a destruction without a condition can declare that no data needs a version")
	case c.Unneeded || x.alone || !x.state.isPersonalOrder(c):
		return nil
	}
	return x.state.CheckUnneeded(k, c.Version, x.state.now)
}

// causeToHoldPersonalOrder is Schedule.causeToHold for a version that awaitsObjections.
func (s Schedule) causeToHoldPersonalOrder(k *Key, v *KeyVersion, at Time) (FateCause, string) {
	switch {
	case v.Objection == BecauseAsked:
		return BecauseAsked, "a caller with the right asked for it during the wait"
	case v.Objection == BecauseUsed:
		return BecauseUsed, "it was used"
	case v.Objection != "":
		return BecauseUnfinished, "it was kept during the wait"
	case v.DeclaredUnneeded:
		return "", ""
	}
	// The order passed this check. It fails now if a node has reported a use late, or if the version is no longer finished.
	return s.state.whyNeeded(k, v, v.ChangedAt, at, false)
}

// checkKeepHolds refuses to keep a version whose destruction would go ahead regardless.
func (k *Key) checkKeepHolds(s *State, v *KeyVersion) error {
	if !s.holdsPersonalOrders() || v.State != StateDestroyScheduled || v.DestroyAt.IsZero() || v.CallsHoldDestruction() {
		return nil
	}
	why := "it was ordered below feature level 7"
	if v.InUseOverridden {
		why = "it was ordered with --override-in-use"
	} else if !v.CompromisedAt.IsZero() {
		why = "the version is compromised"
	}
	// The text has no date, because the raise may have postponed the stored one: see Schedule.DestructionDate.
	return refuse(CodeState, "key %s version %d will be destroyed, and keeping it does not hold that, because %s; to stop it, run: %s",
		k.Name, v.Version, why, suggest.Command("conclave key cancel-destroy %s", k.argsOf(v.Version)))
}
