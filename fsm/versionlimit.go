package fsm

import "time"

const (
	// manyVersions is the number of versions at which a key counts as close to MaxVersions. From this number on, a key that rotates at the
	// shortest period, MinPeriod, reaches the limit within 31 days.
	manyVersions = MaxVersions - int(31*day/MinPeriod)
	// paceVersions is the number of recent rotations from which VersionLimitDate estimates how often a key rotates. The estimate is needed
	// for keys that are rotated after a number of uses, or by an external job.
	paceVersions = 100
)

// VersionLimitDate estimates when a rotation of the key will first be refused because of MaxVersions. It returns zero if that is
// more than MaxPeriod away, or if nothing rotates the key.
func (s Schedule) VersionLimitDate(k *Key, now Time) Time {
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
	if class != nil && (k.RotatesByClass(class) || k.RollsOver(class)) {
		shorten(class.RotateEvery)
	}
	latest := k.Versions[n-1].CreatedAt
	if n > paceVersions {
		// pace is the average time between recent rotations. It is ignored if the key has since missed two rotations at that pace, unless
		// the key stopped rotating because it reached MaxVersions.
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
