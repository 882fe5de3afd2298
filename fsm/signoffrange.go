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
	return Skipped{}
}

// FirstHeldVersion tells the proposer of a sign-off where its range must stop. It returns the first version in the range whose destruction
// is on hold, but which is not a kept version. Apply skips kept versions but would sign this version off, and that would end the hold.
//
// Below KeptLevel a sign-off never ends a hold, so FirstHeldVersion finds nothing.
func (s Schedule) FirstHeldVersion(k *Key, below Version) (first Skipped, found bool) {
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Version < below && v.Held != nil && s.state.keepsVersions() && s.Kept(k, v) == nil && !v.SignedOff() {
			return Skipped{v.Version, BecauseUnfinished, cmp.Or(v.SignOff, new(SignOffRecord)).WithdrawnAt}, true
		}
	}
	return Skipped{}, false
}
