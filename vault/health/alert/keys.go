package alert

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/calendar"
)

// finder returns what an alert is about. A rule that has one can be shown to the officers of a folder: see ForCaller.
type finder func(Facts) []calendar.Entry

// about returns the entries for a condition of some keys.
func about[Name ~string](keys ...Name) (all []calendar.Entry) {
	for _, key := range keys {
		all = append(all, calendar.Entry{Kind: calendar.Condition, Name: string(key)})
	}
	return all
}

// overdue has one entry for each date of some kinds that is over an hour late.
func overdue(f Facts, kinds ...fsm.DueKind) (all []calendar.Entry) {
	late := f.Now.Add(-fsm.StuckAfter)
	other := func(d fsm.Due) bool {
		return !slices.Contains(kinds, d.Kind) || f.State.Schedule().AwaitsServing(d, late)
	}
	for _, d := range f.State.Schedule().Due(late, maxDates, other) {
		all = append(all, about(d.Subject)...)
	}
	return all
}

func rotationsOverdue(f Facts) []calendar.Entry { return overdue(f, fsm.DueRotate, fsm.DueUses) }

// stepsStuck finds the overdue steps that have no alert of their own, and the destructions of finished versions that have lost their
// date and are not held, unless their class will schedule them again. A restore causes that, and so does a sign-off after a hold.
func stepsStuck(f Facts) []calendar.Entry {
	undated := func(k *fsm.Key, v *fsm.KeyVersion) bool {
		return v.DestroyIfFinished && v.Held == nil && f.State.Schedule().AwaitsOfficer(k, v)
	}
	return append(overdue(f, fsm.DueActivate, fsm.DueWithdraw, fsm.DueRetire, fsm.DueDestroy), destructions(f, undated)...)
}

func destructionsHeld(f Facts) []calendar.Entry {
	if f.State.Schedule().CountHeld() == 0 {
		return nil
	}
	return destructions(f, func(_ *fsm.Key, v *fsm.KeyVersion) bool { return v.Held != nil })
}

// versionsKept has one entry for each version that awaits a person's decision. The latest come first, because only a few are named.
func versionsKept(f Facts) (all []calendar.Entry) {
	for k := range f.State.Walk(fsm.KeyWalk{Among: f.State.ShortlistUndecided()}) {
		for i := range k.Versions {
			if kept := f.State.Schedule().UndecidedEvidence(k, &k.Versions[i]); kept != nil {
				all = append(all, calendar.Entry{
					Kind: calendar.Condition, Name: string(k.Name), Version: k.Versions[i].Version, At: kept.At, Detail: call(kept),
				})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b calendar.Entry) int { return cmp.Compare(b.At, a.At) })
	return all
}

var calls = map[fsm.FateCause]string{
	fsm.BecauseRead: "read after its data lifetime", fsm.BecauseUsed: "used", fsm.BecauseAsked: "asked for",
}

func call(kept *fsm.Keep) string {
	return calls[kept.Cause] + when(kept.Caller != "", " by %s", kept.Caller.Name())
}

func evidenceLabel(e calendar.Entry) string {
	return fmt.Sprintf("%s version %d", e.Name, e.Version) + when(e.Detail != "", " %s", e.Detail)
}

// destructions has one entry for each matching version that is scheduled for destruction.
func destructions(f Facts, matches func(*fsm.Key, *fsm.KeyVersion) bool) (all []calendar.Entry) {
	for k := range f.State.Walk(fsm.KeyWalk{Among: f.State.ShortlistStates(fsm.StateDestroyScheduled)}) {
		for i := range k.Versions {
			if v := &k.Versions[i]; v.State == fsm.StateDestroyScheduled && matches(k, v) {
				all = append(all, calendar.Entry{Kind: calendar.Condition, Name: string(k.Name), Version: v.Version, Detail: heldBy(k, v)})
			}
		}
	}
	return all
}

// heldBy describes the call that has held a version's destruction. It returns "" if no call has.
func heldBy(k *fsm.Key, v *fsm.KeyVersion) string {
	if v.Held == nil {
		return ""
	}
	evidence := fsm.Keep{Cause: v.Held.Cause, Caller: v.Held.Caller}
	if v.Kept != nil && evidence.Cause == fsm.BecauseUnfinished { // the evidence for keeping the version has caused the hold
		evidence.Cause = v.Kept.Cause
	}
	if v.Kept != nil && v.Kept.Cause == evidence.Cause {
		evidence.Caller = cmp.Or(evidence.Caller, v.Kept.Caller)
	}
	switch {
	case calls[evidence.Cause] == "":
		return when(evidence.Caller != "", "called by %s", evidence.Caller.Name())
	case evidence.Caller == "" && k.Tang != nil: // Tang has no login, and the key's name is that of the machine
		return call(&evidence) + " by a Tang client"
	}
	return call(&evidence)
}

func compromised(f Facts) (all []calendar.Entry) {
	recent := func(v fsm.KeyVersion) bool {
		return !v.CompromisedAt.IsZero() && f.Now.Sub(v.CompromisedAt) < compromiseShown
	}
	for k := range f.State.Walk(fsm.KeyWalk{Among: f.State.ShortlistEnded(f.Now.Add(-compromiseShown))}) {
		if slices.ContainsFunc(k.Versions, recent) {
			all = append(all, about(k.Name)...)
		}
	}
	return all
}

func stolenTwins(f Facts) []calendar.Entry { return about(f.State.Compromises().Twins()...) }

func kmipDuplicateNames(f Facts) []calendar.Entry { return about(f.State.FoldersWithDuplicates()...) }
