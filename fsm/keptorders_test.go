package fsm_test

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// This file has the steps and rules of the exhaustive check that level 7 adds: a person's order, and the retirement of a folder.

// lastCalls are the times of a version's latest calls, as the callers know them.
type lastCalls struct{ successful, any fsm.Time }

func (w *world) holdsOrders() bool { return w.asLevel7 || w.state.FeatureLevel() >= fsm.HoldLevel }

// object notes a call or a keep. If the version's destruction has a date, only a person's step may lead to the destruction afterwards.
func (w *world) object(n fsm.Version) {
	if v := w.version(n); w.holdsOrders() && v.State == fsm.StateDestroyScheduled && !v.DestroyAt.IsZero() {
		w.word[n-1] = stopped
		w.promise.need(n)
		w.promise.of(n).declared = false
	}
}

// isUnopposed reports whether nothing may hold a destruction: a person has declared the version unneeded, and only time has passed.
func (w *world) isUnopposed(before *world, n fsm.Version) bool {
	return before.promise.of(n).declared && w.class.ProtectInUse == 0 && strings.HasSuffix(w.path, "time passes")
}

// destroyByName orders a destruction as a person does. It must be refused if the version is in use and nobody has made a statement, and
// accepted if no class protects the version and nobody has called it.
func (w *world) destroyByName(n fsm.Version, declared bool) bool {
	if declared && w.state.FeatureLevel() < fsm.HoldLevel { // no node would propose it
		return false
	}
	recent := func(at fsm.Time) bool { return !at.IsZero() && w.clock.Sub(at) < fsm.RecentUse }
	v, e := w.version(n), w.promise.of(n)
	stated := declared || w.promise.finished(n)
	possible := v.State < fsm.StateDestroying && v.DestroyAt.IsZero() && w.class.ProtectInUse == 0
	accepted := w.destroy(fsm.ChangeKey{Version: n, Unneeded: declared})
	switch {
	case accepted && w.holdsOrders() && !stated && recent(w.calls[n-1].successful):
		w.fault(faultInUse)
	case !accepted && possible && w.state.FeatureLevel() >= fsm.HoldLevel && (stated || !recent(w.calls[n-1].any)):
		w.fault(faultStays)
	}
	return provided(accepted, func() {
		e.named, e.declared = true, declared
		w.word[n-1] = ordered
	})
}

// continueRetirements does the leader's work for a caller who has every right.
func (w *world) continueRetirements() {
	for len(w.state.Cluster().Retirements) > 0 {
		next := w.state.Schedule().NextRetirementStep(w.state.Cluster().Retirements[0], w.clock, func(*fsm.Key) bool { return true })
		if !w.apply(next) {
			w.t.Fatalf("%s: a retirement does not go on", w.path)
		}
	}
}

// retireFolder retires the versions that are replaced now. It must leave out what is kept, held or unmoved, and must take each other
// version that has no date yet.
func (w *world) retireFolder() bool {
	if w.state.FeatureLevel() < fsm.RetirementLevel {
		return false
	}
	before := *w
	date := w.clock.Add(ticks(2))
	if !w.apply(fsm.RetireVersions{Folder: searchedFolder, ReplacedBefore: w.clock.Add(time.Second), DestroyFrom: date}) {
		return false
	}
	w.continueRetirements()
	for _, n := range []fsm.Version{1, 2} {
		v, e := before.version(n), w.promise.of(n)
		taken := slices.ContainsFunc(w.log[len(before.log):], func(e fsm.Event) bool { return e.Action == fsm.ActionSignOff && e.Version == n })
		disputed := n >= w.promise.primary || w.promise.kept(n) || e.unmoved || (v.Held != nil && !e.signedOff)
		planned := v.State.Doomed() || e.retires() || (w.class.AutoDestroy != 0 && (e.signedOff || w.promise.lifetime != 0))
		switch {
		case taken && disputed:
			w.fault(w.harm(n))
		case !taken && !disputed && !planned:
			w.fault(faultStays)
		case taken:
			w.promise.signOff(n)
			e.retiresAt = date
		}
	}
	return true
}

func (w *world) cancelRetirement() bool {
	if !w.promise.of(1).retires() && !w.promise.of(2).retires() {
		return false
	}
	if !w.apply(fsm.CancelRetirement{Folder: searchedFolder}) {
		w.t.Fatalf("%s: the cancellation is refused", w.path)
	}
	w.continueRetirements()
	for _, n := range []fsm.Version{1, 2} {
		v, e := w.version(n), w.promise.of(n)
		if !e.retires() || v.State >= fsm.StateDestroying {
			continue
		}
		e.signedOff = false
		if v.State == fsm.StateDestroyScheduled && !e.named && !e.idle {
			w.fault(faultEarly)
		}
	}
	return true
}
