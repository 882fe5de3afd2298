package fsm

import "time"

const (
	// manyVersions is the smallest number of versions from which a key that rotates every MinPeriod reaches MaxVersions within 31 days.
	manyVersions = MaxVersions - int(31*day/MinPeriod)
	// paceVersions is how many rotations show the pace of a key that is rotated by its uses, or by a job.
	paceVersions = 100
)

// VersionsRunOut estimates when a rotation of the key will first be refused because of MaxVersions. It returns zero if that is
// more than MaxPeriod away, or if nothing rotates the key.
func (s Schedule) VersionsRunOut(k *Key, now Time) Time {
	n := len(k.Versions)
	if k.Destroyed() || k.Name.Own() || k.PrimaryVersion().State > StateSuspended {
		return 0
	}
	period := k.RotateEvery
	shorten := func(d time.Duration) {
		if d > 0 && (period == 0 || d < period) {
			period = d
		}
	}
	class := s.state.Classes().Record(k.Class)
	if class != nil && (k.renews() || k.RollsOver(class)) {
		shorten(class.RotateEvery)
	}
	latest := k.Versions[n-1].CreatedAt
	if n > paceVersions {
		// If the key has missed two rotations at this pace, the pace no longer applies, unless MaxVersions is what stopped the key.
		pace := latest.Sub(k.Versions[n-1-paceVersions].CreatedAt) / paceVersions
		if n >= MaxVersions || now.Sub(latest) <= max(2*pace, day) {
			shorten(max(pace, time.Second))
		}
	}
	left := time.Duration(MaxVersions - n + 1)
	if period == 0 || period > MaxPeriod/left {
		return 0
	}
	return latest.Add(left * period)
}
