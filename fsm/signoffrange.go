package fsm

import "cmp"

// Skipped describes a version that is left out when a range of versions is signed off, because the version may still be needed.
type Skipped struct {
	Version Version
	Cause   FateCause
	At      Time // when the version was seen to be needed
}

// Covers returns the versions that the command c would sign off, and the versions in its range that it would skip. The covered versions
// include any that are already signed off.
func (s Schedule) Covers(k *Key, c SignOff) (covered []Version, skipped []Skipped) {
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case v.State >= StateDestroying:
		case v.Version == c.Version:
			covered = append(covered, v.Version)
		case v.Version >= c.Below:
		case s.skipReason(k, v).Cause != "":
			skipped = append(skipped, s.skipReason(k, v))
		default:
			covered = append(covered, v.Version)
		}
	}
	return covered, skipped
}

// skipReason returns why version v is skipped when a range of versions is signed off. It returns the zero value if v is not skipped.
func (s Schedule) skipReason(k *Key, v *KeyVersion) Skipped {
	if kept := s.Kept(k, v); kept != nil {
		return Skipped{v.Version, kept.Cause, kept.At}
	}
	if at := s.WriteMissedByRewrapAt(k, v); !at.IsZero() {
		return Skipped{v.Version, BecauseWritten, at}
	}
	if v.isHeldForOfficer() && s.state.holdsPersonalOrders() {
		return v.skippedAsHeld()
	}
	return Skipped{}
}

// isHeldForOfficer reports whether the version's destruction is held, and no person has signed off the version by name since.
func (v *KeyVersion) isHeldForOfficer() bool { return v.Held != nil && !v.SignedOff() }

func (v *KeyVersion) skippedAsHeld() Skipped {
	return Skipped{v.Version, BecauseUnfinished, cmp.Or(v.SignOff, new(SignOffRecord)).WithdrawnAt}
}

// checkOverrulesNobody refuses a job's order that would end a hold, or destroy a version before the date of its folder's retirement.
func (c ChangeKey) checkOverrulesNobody(x *execution, k *Key, versions []Version) error {
	if c.Action != ActionDestroy || (!c.IfFinished && !c.UnlessKept) || !x.state.holdsPersonalOrders() {
		return nil
	}
	for _, n := range versions {
		switch v := k.VersionRecord(n); {
		case v.isHeldForOfficer():
			return refuse(CodeState, "the destruction of key %s version %d is held for an officer: see why (conclave key show)", k.Name, n)
		case c.IfFinished && v.RetiresWithFolder() && x.state.now.Add(c.After).Before(v.SignOff.DestroyFrom):
			return refuse(CodeState, "key %s version %d was signed off by the retirement of its folder, which destroys it from %s",
				k.Name, n, stamp(v.SignOff.DestroyFrom))
		}
	}
	return nil
}
