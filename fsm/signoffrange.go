package fsm

import "cmp"

// Skipped is a version that a sign-off of a range leaves out.
type Skipped struct {
	Version Version
	Cause   FateCause
	At      Time // the time of the evidence that the version is needed
}

// Covers divides the versions that a sign-off refers to into covered and skipped versions. The covered versions
// include any that are signed off already.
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

// skipReason returns why a sign-off of a range leaves a version out, or the zero value if it does not.
func (s Schedule) skipReason(k *Key, v *KeyVersion) Skipped {
	if kept := s.Kept(k, v); kept != nil {
		return Skipped{v.Version, kept.Cause, kept.At}
	}
	if at := s.UnmovedWrite(k, v); !at.IsZero() {
		return Skipped{v.Version, BecauseWritten, at}
	}
	return Skipped{}
}

// FirstHeld returns the first version of a range whose destruction is held although the version is not kept. Apply would not skip that
// version, and the sign-off would end the hold, so the proposer must stop the range before it. Below KeptLevel no sign-off ends a hold.
func (s Schedule) FirstHeld(k *Key, below Version) (first Skipped, found bool) {
	for i := range k.Versions {
		v := &k.Versions[i]
		if v.Version < below && v.Held != nil && s.state.keepsVersions() && s.Kept(k, v) == nil && !v.SignedOff() {
			return Skipped{v.Version, BecauseUnfinished, cmp.Or(v.SignOff, new(SignOffRecord)).WithdrawnAt}, true
		}
	}
	return Skipped{}, false
}
