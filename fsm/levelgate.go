package fsm

import "iter"

// A cluster below ServingLevel serves no application, so no caller can hold a destruction there by asking for the version. This file has
// the schedule's part of that rule. Proposers and screens use it, and Apply never does: the stored dates stay as they are.

// ServingLevel is the lowest feature level at which a cluster serves applications. The data of lower levels still opens and replays, and
// such a cluster accepts the calls that lead to a raise or take something out of use.
const ServingLevel = 7

// NotServingYet is the argument of Machine.NoteServingSince for a cluster that is still below ServingLevel.
const NotServingYet = maxTime

// ServesApplications reports whether the cluster has reached ServingLevel.
func (s *State) ServesApplications() bool { return s.FeatureLevel() >= ServingLevel }

// BeginsServing reports whether the event records the raise to ServingLevel.
func (e Event) BeginsServing() bool {
	return e.Action == ActionOf(RaiseFeatureLevel{}) && e.To == levelName(ServingLevel)
}

// NoteServingSince tells all versions of this machine's state when the cluster was raised to ServingLevel. The note is not replicated,
// because the levels up to ServingLevel do not store that time, and each node reads it from its lifecycle log. Zero means that no
// destruction waits for the raise. It may be called from any goroutine.
func (m *Machine) NoteServingSince(raise Time) { m.State().servingSince.Store(int64(raise)) }

// DestructionDate returns the time from which the leader carries out a version's scheduled destruction, or zero if it has no date. That is
// the stored date, unless the destruction was ordered before the raise to ServingLevel. Its whole wait then counts from the raise, or
// from the present while the raise is still to come.
func (s Schedule) DestructionDate(v *KeyVersion) Time {
	servingSince := min(Time(s.state.servingSince.Load()), s.state.now)
	if v.DestroyAt.IsZero() || !v.ChangedAt.Before(servingSince) {
		return v.DestroyAt
	}
	return servingSince.Add(v.DestroyAt.Sub(v.ChangedAt))
}

// AwaitsServing reports whether the scheduler must delay the step d, although its stored date has come. Below ServingLevel every step of a
// key waits, because it would follow that level's rules. From then on, only a destruction waits, until its DestructionDate.
func (s Schedule) AwaitsServing(d Due, now Time) bool {
	if !s.state.ServesApplications() {
		return d.Kind != DueToken && d.Kind != DueCeremony
	}
	return d.Kind == DueDestroy && s.DestructionDate(s.state.KeyRecord(KeyName(d.Subject)).VersionRecord(d.Version)).After(now)
}

// Destructions yields the versions whose destruction has a date, in the order of the stored dates. The caller must not change them.
func (s Schedule) Destructions() iter.Seq2[*Key, *KeyVersion] {
	return func(yield func(*Key, *KeyVersion) bool) {
		s.walk(lane{kind: DueDestroy}, func(d Due) bool {
			k := s.state.KeyRecord(KeyName(d.Subject))
			return yield(k, k.VersionRecord(d.Version))
		})
	}
}

// PostponedDestructions yields those of Destructions whose DestructionDate is later than the stored date.
func (s Schedule) PostponedDestructions() iter.Seq2[*Key, *KeyVersion] {
	return func(yield func(*Key, *KeyVersion) bool) {
		if s.state.servingSince.Load() == 0 {
			return
		}
		for k, v := range s.Destructions() {
			if s.DestructionDate(v) != v.DestroyAt && !yield(k, v) {
				return
			}
		}
	}
}
