package fsm

import (
	"cmp"
	"slices"
	"time"
)

// Fate is what becomes of a version if nobody acts. The first of these cases that applies is its fate:
//
//   - it is destroyed on a date (DestroyAt);
//   - it is kept (Kept);
//   - it has no date, and WaitsFor says why.
//
// A version whose destruction has begun has the zero Fate.
type Fate struct {
	// StopsAt is when a version with a DestroyAt stops decrypting or verifying, and may be in the past. It is the beginning of the
	// version's waiting period, or the end of its recipient period if that comes first.
	StopsAt   Time
	DestroyAt Time
	// Kept is also set beside DestroyAt if a person has ordered the destruction of a kept version by name.
	Kept     *Keep
	WaitsFor Wait
	// Sequel is set while the version waits for WaitRotation.
	Sequel Sequel

	retiresAt Time // when its class will schedule the destruction; zero if the destruction has its date already
}

// Sequel predicts what will happen to a version that has not been replaced yet, once a rotation replaces it.
type Sequel struct {
	WaitsFor Wait
	// With WaitDate, these are the shortest times from the replacement to Fate.StopsAt and Fate.DestroyAt.
	StopsAfter, DestroyedAfter time.Duration
}

// Fates returns the fate of each version, in the order of Key.Versions. Every screen takes its dates of destruction from here.
func (s Schedule) Fates(k *Key, now Time) []Fate {
	fates := make([]Fate, len(k.Versions))
	class := s.state.Classes().Record(k.Class)
	if class == nil {
		return fates
	}
	ends := make([]KeyStep, len(k.Versions))
	for _, step := range s.Steps(k, now) {
		if step.Kind == DueDestroy || step.Kind == DueRetire || step.Kind == DueWithdraw {
			ends[step.Version-1] = step
		}
	}
	for i := range k.Versions {
		if v := &k.Versions[i]; v.State < StateDestroying {
			fates[i] = s.fate(k, class, v, ends[i], now)
		}
	}
	return fates
}

// FatesAfter returns the fates of the versions that a sign-off covers, if it were executed now. The other versions get the zero Fate.
func (s Schedule) FatesAfter(k *Key, c SignOff, now Time) []Fate {
	x := s.state.scratch(Entry{Command: c, Time: now})
	covered, _ := s.Covers(k, c)
	signed := *k
	signed.Versions = slices.Clone(k.Versions)
	for _, n := range covered {
		if v := &signed.Versions[n-1]; !v.SignedOff() {
			v.signOff(x, c.Version != 0)
		}
	}
	all, fates := s.Fates(&signed, now), make([]Fate, len(k.Versions))
	for _, n := range covered {
		fates[n-1] = all[n-1]
	}
	return fates
}

// fate returns the fate of one version. step is the version's step towards its destruction, or the zero step if it has none.
func (s Schedule) fate(k *Key, class *Class, v *KeyVersion, step KeyStep, now Time) Fate {
	f := Fate{Kept: v.keptIn(class)}
	due := max(step.Until, now) // an overdue step is about to be taken
	switch hasDate := !step.Until.IsZero(); {
	case step.Kind == DueDestroy && hasDate && !s.willBeHeld(k, v, now):
		f.StopsAt, f.DestroyAt = k.stopsAt(class, v, due), step.Until
	case step.Kind == DueRetire && hasDate:
		f.StopsAt, f.DestroyAt, f.retiresAt = k.stopsAt(class, v, due), due.Add(class.MinDestroyWait), due
	case f.Kept != nil:
	case step.Kind == DueDestroy:
		f.WaitsFor = WaitOfficer
	case step.Kind == DueRetire:
		f.WaitsFor = step.WaitsFor
	case v.Version >= k.Primary:
		f.WaitsFor, f.Sequel = WaitRotation, k.predictSequel(class, *v)
	case step.Kind == DueWithdraw && k.retiresAfterLastExpiry(class, *v):
		f.WaitsFor = WaitExpiry
	default:
		f.WaitsFor = WaitOrder
	}
	return f
}

// willBeHeld reports whether a destruction will be held when its date comes. That happens, for example, after the class got a longer
// data lifetime.
func (s Schedule) willBeHeld(k *Key, v *KeyVersion, now Time) bool {
	cause, _ := s.causeToHold(k, v, max(v.DestroyAt, now))
	return cause != ""
}

// stopsAt returns Fate.StopsAt for a version whose waiting period has begun, or else begins at the given time.
func (k *Key) stopsAt(class *Class, v *KeyVersion, waitBegins Time) Time {
	if v.State == StateDestroyScheduled {
		waitBegins = v.ChangedAt
	}
	switch {
	case !k.Processes():
	case v.processingEnded():
		return min(waitBegins, v.Dates.ProcessingEndedAt)
	case v.State < StateCompromised && class.RecipientPeriod != 0 && k.Kind().ClassPeriods:
		return min(waitBegins, v.ActivatedAt.Add(class.RecipientPeriod))
	}
	return waitBegins
}

// retiresAfterLastExpiry reports whether Key.isRetiredByClass will be true for an issuer's version once its last certificate or token has
// expired.
func (k *Key) retiresAfterLastExpiry(class *Class, v KeyVersion) bool {
	v.IssuedUntil = cmp.Or(v.IssuedUntil, maxTime)
	return k.isRetiredByClass(class, &v)
}

// predictSequel predicts a version's Sequel. It applies the schedule's rules to a copy of the key in which the version has been replaced.
func (k *Key) predictSequel(class *Class, v KeyVersion) Sequel {
	replaced := *k
	replaced.Primary = v.Version + 1
	v.State = max(v.State, StateActive)
	switch {
	case replaced.needsUnpublishing(class, &v) && k.retiresAfterLastExpiry(class, v):
		return Sequel{WaitsFor: WaitExpiry}
	case !k.isRetiredByClass(class, &v):
		return Sequel{WaitsFor: WaitOrder}
	case !k.hasLifetime(class, &v) || v.Spared:
		return Sequel{WaitsFor: WaitSignOff}
	}
	stops := class.DataLifetime + class.AutoDestroy
	return Sequel{WaitsFor: WaitDate, StopsAfter: stops, DestroyedAfter: stops + class.MinDestroyWait}
}

// correctByFates makes a key's coming losses agree with its fates. It adds the steps that the class has yet to take. It removes the
// losses that would come after those steps, and the destructions that will be held.
func (s Schedule) correctByFates(k *Key, class *Class, coming []Loss, now Time) []Loss {
	coming = slices.DeleteFunc(coming, func(l Loss) bool {
		return l.Kind == DueDestroy && s.willBeHeld(k, k.VersionRecord(l.Version), now)
	})
	if class.AutoDestroy == 0 || k.Primary == 1 {
		return coming
	}
	fates := s.Fates(k, now)
	coming = slices.DeleteFunc(coming, func(l Loss) bool {
		retires := fates[l.Version-1].retiresAt
		return !retires.IsZero() && l.At.After(retires)
	})
	for i, f := range fates {
		if f.retiresAt.IsZero() {
			continue
		}
		v := &k.Versions[i]
		if v.State != StateDestroyScheduled { // a destruction that a restore has interrupted stopped the version already
			coming = append(coming, Loss{Key: k.Name, Version: v.Version, Kind: DueRetire, At: f.retiresAt, ByClass: true})
		}
		coming = append(coming, Loss{Key: k.Name, Version: v.Version, Kind: DueDestroy, At: f.DestroyAt, ByClass: true})
	}
	return coming
}
