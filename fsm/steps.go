package fsm

import (
	"cmp"
	"slices"
	"time"
)

// The index of dates knows only a key and its class, so it holds the earliest possible time of a step. This file
// adds the waits that depend on the rest of the state. The scheduler, Apply, previews and key show all use it.

// StuckAfter is how long a step may be overdue before it counts as stuck.
const StuckAfter = time.Hour

// Wait is what a step waits for. The API shows the values.
type Wait string

// The waits.
const (
	WaitDate        Wait = "date"
	WaitPublication Wait = "publication" // relying parties are fetching the next public key
	WaitExpiry      Wait = "expiry"      // of the version's last token or certificate
	WaitCertificate Wait = "certificate" // the CA's next version has no certificate
	WaitIdle        Wait = "idle"        // the class protects the version as in use
	WaitRotation    Wait = "rotation"    // the next version must take over first
	WaitRelease     Wait = "release"     // the key is suspended, locked down or held
	WaitSignOff     Wait = "sign-off"    // the version is kept for its data
	WaitOfficer     Wait = "officer"     // its destruction has lost its date
	WaitOrder       Wait = "order"       // no schedule destroys the version; only a Fate has this wait
)

// KeyStep is something that will happen to a version if nobody intervenes.
type KeyStep struct {
	Kind     DueKind
	Version  Version
	WaitsFor Wait
	Until    Time // zero: the wait has no date
	Stuck    bool
}

// step returns what a date of the index waits for, and until when.
func (s Schedule) step(k *Key, class *Class, kind DueKind, n Version, at Time) KeyStep {
	v := k.VersionRecord(n)
	step := KeyStep{Kind: kind, Version: n, WaitsFor: WaitDate, Until: at}
	notBefore := func(wait Wait, until Time) {
		if !until.Before(step.Until) {
			step.WaitsFor = wait
			step.Until = until
		}
	}
	switch {
	case kind == DueActivate && v.PublishFor != 0:
		step.WaitsFor = WaitPublication
	case kind == DueWithdraw:
		if signing, _ := s.state.Issuers().Signing(k.Name); signing.Version == n {
			return KeyStep{Kind: kind, Version: n, WaitsFor: WaitCertificate}
		}
		if k.Issues != IssuesJWT { // a deactivated version stays in the JWKS for MaxTokenLife
			notBefore(WaitExpiry, s.issuedUntil(k, v))
		}
	case kind == DueRetire:
		use, _ := s.state.Ledger().Record(k.ID).Version(n)
		notBefore(WaitDate, max(s.finishIn(class, k, v).At, v.IssuedUntil, s.state.ledger.PeriodsSince).Add(class.AutoDestroy))
		notBefore(WaitIdle, max(use.LastUsed, use.LastAsked, s.state.usesRecordedSince(class)).Add(class.ProtectInUse))
	default:
		return step
	}
	if s.state.publicKeysWithheld(k) {
		return KeyStep{Kind: kind, Version: n, WaitsFor: WaitRelease}
	}
	return step
}

// postpone moves a date of the index to a later time if its step must still wait, and reports whether it did.
func (d Due) postpone(x *execution, k Key) bool {
	if d.Kind != DueActivate && d.Kind != DueWithdraw && d.Kind != DueRetire {
		return false
	}
	until := x.state.Schedule().step(&k, x.state.Classes().Record(k.Class), d.Kind, d.Version, d.At).Until
	if !until.IsZero() && !until.After(x.state.now) {
		return false
	}
	v, _ := k.Version(d.Version)
	v.NotBefore = cmp.Or(until, x.state.now.Add(recheckDelay))
	k.putVersion(x, v)
	return true
}

// AwaitsRotation reports whether d is the end of the primary version's originator period, and a rotation that should have come
// first is still to be done. Ending the version now would stop the key permanently, so the scheduler waits.
func (s Schedule) AwaitsRotation(d Due) bool {
	if d.Kind != DueDeactivate {
		return false
	}
	k := s.state.KeyRecord(KeyName(d.Subject))
	if k != nil && k.Renewal != nil && d.Version == k.Renewal.Version { // it issues nothing in the meantime: see Issuers.End
		dates := k.VersionRecord(d.Version).Dates
		return dates == nil || dates.DeactivateAt != d.At
	}
	if k == nil || d.Version != k.Primary || d.At == k.end() {
		return false
	}
	class := s.state.Classes().Record(k.Class)
	return slices.ContainsFunc(k.duesIn(class), func(e dueEntry) bool {
		if e.kind == DueActivate {
			return e.version > k.Primary && k.VersionRecord(e.version).PublishFor != 0
		}
		return e.kind == DueRotate && !e.in(class).After(d.At) && len(k.Versions) < MaxVersions
	})
}

// Steps lists what happens to a key next. Steps that are stuck or need a person come first, then steps with a date
// in order of time, and then steps without a date.
func (s Schedule) Steps(k *Key, now Time) []KeyStep {
	class := s.state.Classes().Record(k.Class)
	if class == nil || k.Destroyed() {
		return nil
	}
	var all []KeyStep
	for _, e := range k.duesIn(class) {
		if e.kind == awaitsReceipts {
			continue
		}
		at := e.in(class)
		step := s.step(k, class, e.kind, e.version, at)
		if s.AwaitsRotation(Due{Kind: e.kind, Subject: e.subject, Version: e.version, At: at}) {
			step = KeyStep{Kind: e.kind, Version: e.version, WaitsFor: WaitRotation}
		}
		step.Stuck = !step.Until.IsZero() && now.After(step.Until.Add(StuckAfter))
		if e.kind == DueRenew && s.renewalBlocked(k, now) {
			step = KeyStep{Kind: e.kind, Version: e.version, WaitsFor: WaitCertificate, Stuck: true}
		}
		all = append(all, step)
	}
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case s.AwaitsOfficer(k, v):
			all = append(all, KeyStep{Kind: DueDestroy, Version: v.Version, WaitsFor: WaitOfficer, Stuck: true})
		case v.Version < k.Primary && k.isRetiredByClass(class, v) && s.finishIn(class, k, v).By == "":
			all = append(all, KeyStep{Kind: DueRetire, Version: v.Version, WaitsFor: WaitSignOff})
		}
	}
	slices.SortStableFunc(all, func(a, b KeyStep) int { return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.Until, b.Until)) })
	return all
}

func (s KeyStep) rank() int {
	switch {
	case s.Stuck:
		return 0
	case s.WaitsFor == WaitRelease || s.WaitsFor == WaitCertificate:
		return 1
	case !s.Until.IsZero():
		return 2
	}
	return 3
}
