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
	// StopsAt is when the version stops decrypting or verifying, and may be in the past. The version stops when the waiting period before
	// its destruction begins, or when its recipient period ends if that is earlier. It is zero if neither has a date.
	StopsAt   Time
	DestroyAt Time
	// CallsHold is set with DestroyAt if a call before that date holds the destruction.
	CallsHold bool
	// WithFolder is set if the retirement of the key's folder destroys the version, and not its class or a command that names it.
	WithFolder bool
	// ProtectedUntil and NeededUntil say from when a person can order the destruction, if the version stays unused. Before ProtectedUntil,
	// the class demands an override. Before NeededUntil, the order needs a sign-off or ChangeKey.Unneeded. Each is zero if its rule does
	// not apply now, or if no date ends it. Both are zero for the active primary version, and if DestroyAt is set.
	ProtectedUntil, NeededUntil Time
	// Kept is the evidence that the version is still needed, or nil. Kept and DestroyAt are both set if a person has named a kept version
	// and ordered its destruction.
	Kept     *Keep
	WaitsFor Wait
	// Sequel predicts the version's fate after the next rotation. It is set only if WaitsFor is WaitRotation.
	Sequel Sequel

	// retiresAt is when the schedule will order the version's destruction. It is zero if the destruction already has a date.
	retiresAt Time
}

// Sequel predicts what will happen to a key version after a future rotation replaces it.
type Sequel struct {
	WaitsFor Wait
	// StopsAfter and DestroyedAfter are the minimum times from the rotation until the version stops working (Fate.StopsAt) and until it is
	// destroyed (Fate.DestroyAt). They are set only if WaitsFor is WaitDate.
	StopsAfter, DestroyedAfter time.Duration
}

// Fates returns the fate of each version, in the order of Key.Versions. Every destruction date that is shown to users comes from here.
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

// FatesAfter previews a sign-off. It returns the fate that each affected version would have if the sign-off were executed now. Versions
// that the sign-off does not cover get the zero Fate.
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

// fate returns the fate of one version. step is the scheduled step that leads towards the version's destruction, or the zero KeyStep if
// there is none.
func (s Schedule) fate(k *Key, class *Class, v *KeyVersion, step KeyStep, now Time) Fate {
	f := Fate{Kept: v.keepEvidence(class)}
	due := max(step.Until, now) // a step that is overdue will run at any moment
	switch hasDate := !step.Until.IsZero(); {
	case step.Kind == DueDestroy && hasDate && !s.willBeHeld(k, v, now):
		f.StopsAt, f.DestroyAt = k.stopsAt(class, v, due), step.Until
		f.CallsHold = v.CallsHoldDestruction() || s.state.IsProtectedWhileInUse(k, v)
	case step.Kind == DueRetire && hasDate:
		f.StopsAt, f.DestroyAt, f.retiresAt = k.stopsAt(class, v, due), due.Add(v.retirementWait(class, due)), due
		f.CallsHold = true
	case f.Kept != nil:
	case step.Kind == DueDestroy:
		f.WaitsFor = WaitOfficer
	case step.Kind == DueRetire:
		f.WaitsFor = step.WaitsFor
	case v.Version >= k.Primary:
		f.WaitsFor, f.Sequel = WaitRotation, k.predictAfterRotation(class, *v)
	case step.Kind == DueWithdraw && k.retiresAfterLastExpiry(class, *v):
		f.WaitsFor = WaitExpiry
	default:
		f.WaitsFor = WaitOrder
	}
	if f.DestroyAt.IsZero() {
		f.StopsAt = k.processingEnd(class, v)
		f.ProtectedUntil, f.NeededUntil = s.protectionEnds(k, class, v, now)
	}
	bySchedule := step.Kind == DueRetire || (step.Kind == DueDestroy && v.DestroyIfFinished)
	f.WithFolder = bySchedule && v.RetiresWithFolder() && !s.isRetirementCancelled(k, v)
	return f
}

// protectionEnds computes Fate.ProtectedUntil and Fate.NeededUntil.
func (s Schedule) protectionEnds(k *Key, class *Class, v *KeyVersion, now Time) (protected, needed Time) {
	if v.Version == k.Primary && v.State == StateActive { // its next use moves both dates
		return 0, 0
	}
	if until := s.state.ProtectedUntil(k, v); until.After(now) {
		protected = until
	}
	isNeededAt := func(at Time) bool {
		cause, _ := s.state.whyNeeded(k, v, at, at, v.Held == nil)
		return cause != ""
	}
	if !s.state.isPersonalOrder(ChangeKey{Name: k.Name, Action: ActionDestroy}) || !isNeededAt(now) {
		return protected, 0
	}
	// State.whyNeeded alone has the rule. These are the times at which its answer can change.
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	changes := []Time{
		use.LastUsed.Add(RecentUse), use.LastAsked.Add(RecentUse), s.state.usesRecordedSince(class).Add(RecentUse), s.Finish(k, v).At,
	}
	slices.Sort(changes)
	for _, at := range changes {
		if at.After(now) && !isNeededAt(at) {
			return protected, at
		}
	}
	return protected, 0
}

// willBeHeld reports whether a destruction will be held when its date comes. That happens, for example, after the class got a longer
// data lifetime.
func (s Schedule) willBeHeld(k *Key, v *KeyVersion, now Time) bool {
	cause, _ := s.causeToHold(k, v, max(s.DestructionDate(v), now))
	return cause != ""
}

// stopsAt computes Fate.StopsAt, the time at which a version stops decrypting or verifying. waitBegins is when the waiting period before
// its destruction is expected to begin. It is ignored if that period has already begun.
func (k *Key) stopsAt(class *Class, v *KeyVersion, waitBegins Time) Time {
	if v.State == StateDestroyScheduled {
		waitBegins = v.ChangedAt
	}
	return earlier(k.processingEnd(class, v), waitBegins)
}

// processingEnd returns when a recipient period stops, or has stopped, a version from opening its data. It is zero if none does.
func (k *Key) processingEnd(class *Class, v *KeyVersion) Time {
	end := k.recipientPeriodEnd(class, v)
	if v.processingEnded() {
		end = v.Dates.ProcessingEndedAt
	}
	if end.IsZero() || !k.Processes() {
		return 0
	}
	return end
}

// recipientPeriodEnd returns when the class's recipient period ends for a version, or zero if it does not apply.
func (k *Key) recipientPeriodEnd(class *Class, v *KeyVersion) Time {
	if v.State >= StateCompromised || class.RecipientPeriod == 0 || v.ActivatedAt.IsZero() || !k.Kind().ClassPeriods {
		return 0
	}
	return v.ActivatedAt.Add(class.RecipientPeriod)
}

// retiresAfterLastExpiry reports whether the class will automatically destroy a version of an issuer's key, after the last certificate or
// token that the version signed has expired. It predicts the result of Key.isRetiredByClass at that time.
func (k *Key) retiresAfterLastExpiry(class *Class, v KeyVersion) bool {
	v.IssuedUntil = cmp.Or(v.IssuedUntil, maxTime)
	return k.isRetiredByClass(class, &v)
}

// predictAfterRotation predicts what will happen to a version after a rotation replaces it. It does so by applying the schedule's rules to
// a copy of the key in which the next version is already primary.
func (k *Key) predictAfterRotation(class *Class, v KeyVersion) Sequel {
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

// alignLossesWithFates corrects coming, the list of future dates on which a key's versions lose a use, so that it agrees with
// Schedule.Fates. It removes destructions that will be held, and moves those that are postponed. It adds the retirements and destructions
// that the schedule has yet to order, and removes any date that would come after a version's retirement.
func (s Schedule) alignLossesWithFates(k *Key, class *Class, coming []Loss, now Time) []Loss {
	coming = slices.DeleteFunc(coming, func(l Loss) bool {
		return l.Kind == DueDestroy && s.willBeHeld(k, k.VersionRecord(l.Version), now)
	})
	for i, l := range coming {
		if l.Kind == DueDestroy {
			coming[i].At = s.DestructionDate(k.VersionRecord(l.Version))
		}
	}
	withFolder := slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.RetiresWithFolder() })
	if (class.AutoDestroy == 0 && !withFolder) || k.Primary == 1 {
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
		if v.State != StateDestroyScheduled { // in this state, a restore interrupted the destruction and the version is already unusable
			coming = append(coming, Loss{Key: k.Name, Version: v.Version, Kind: DueRetire, At: f.retiresAt, ByClass: true})
		}
		coming = append(coming, Loss{Key: k.Name, Version: v.Version, Kind: DueDestroy, At: f.DestroyAt, ByClass: true})
	}
	return coming
}
