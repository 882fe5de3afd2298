package fsm

import (
	"cmp"
	"slices"
	"time"
)

// A step is a scheduled change to a key version, such as its activation. The schedule's index of dates is computed from a key and its class
// alone, so it holds only the earliest possible time of each step. This file adds the delays that depend on the rest of the state. The
// scheduler, Apply, previews and the command "key show" all use it.

// StuckAfter is how long a step may be overdue before it counts as stuck.
const StuckAfter = time.Hour

// Wait says what a scheduled step of a key version is waiting for. Its values appear in the API.
type Wait string

// These are the things that a step can wait for.
const (
	WaitDate        Wait = "date"
	WaitPublication Wait = "publication" // relying parties need time to fetch the next public key
	WaitExpiry      Wait = "expiry"      // the version's last token or certificate must expire first
	WaitCertificate Wait = "certificate" // the CA's next version has no certificate
	WaitIdle        Wait = "idle"        // the class protects the version until it has been unused for long enough
	WaitRotation    Wait = "rotation"    // the next version must take over first
	WaitRelease     Wait = "release"     // the key is suspended, locked down or held
	WaitSignOff     Wait = "sign-off"    // data may still need the version, so it must be signed off first
	WaitOfficer     Wait = "officer"     // the version's destruction has no date until a person sets one
	WaitOrder       Wait = "order"       // a person must order the destruction
)

// KeyStep is something that will happen to a version if nobody intervenes.
type KeyStep struct {
	Kind     DueKind
	Version  Version
	WaitsFor Wait
	Until    Time // when the wait ends; zero if that is not known
	Stuck    bool
}

// step describes one scheduled step of version n: what it waits for, and until when. at is the step's earliest possible time, from the
// schedule's index.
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
	case kind == DueDestroy:
		step.Until = s.DestructionDate(v)
		return step
	case kind == DueWithdraw:
		if signing, _ := s.state.Issuers().Signing(k.Name); signing.Version == n {
			return KeyStep{Kind: kind, Version: n, WaitsFor: WaitCertificate}
		}
		// A JWT issuer need not wait for its tokens to expire, because a deactivated version stays in the JWKS for MaxTokenLife.
		if k.Issues != IssuesJWT {
			notBefore(WaitExpiry, s.latestIssuedExpiry(k, v))
		}
	case kind == DueRetire:
		use, _ := s.state.Ledger().Record(k.ID).Version(n)
		if s.isRetirementCancelled(k, v) {
			return KeyStep{Kind: kind, Version: n, WaitsFor: WaitOrder}
		}
		if !v.RetiresWithFolder() {
			notBefore(WaitDate, max(s.finishUnderClass(class, k, v).At, v.IssuedUntil, s.state.ledger.PeriodsSince).Add(class.AutoDestroy))
		}
		notBefore(WaitIdle, max(use.LastUsed, use.LastAsked, s.state.usesRecordedSince(class)).Add(class.ProtectInUse))
	default:
		return step
	}
	if s.state.publicKeysWithheld(k) {
		return KeyStep{Kind: kind, Version: n, WaitsFor: WaitRelease}
	}
	return step
}

// postpone checks whether a step that has come due must still wait. If so, it moves the step to a later time in the schedule, and returns
// true.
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

// AwaitsRotation reports whether the scheduler must delay the step d until the key has been rotated. That is so if d ends the primary
// version's originator period, and a rotation that should have come first is still pending. Deactivating the version now would stop the key
// permanently.
func (s Schedule) AwaitsRotation(d Due) bool {
	if d.Kind != DueDeactivate {
		return false
	}
	k := s.state.KeyRecord(KeyName(d.Subject))
	// This is the issuing version of a CA with automatic renewal. Delaying its deactivation is safe, because it issues nothing after the
	// date anyway: see Issuers.End.
	if k != nil && k.Renewal != nil && d.Version == k.Renewal.Version {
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

// Steps lists the next scheduled steps of a key's versions. Steps that are stuck or need a person come first. Steps with a date follow in
// order of time, and steps without a date come last.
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
		if e.kind == DueRenew && s.isRenewalBlocked(k, now) {
			step = KeyStep{Kind: e.kind, Version: e.version, WaitsFor: WaitCertificate, Stuck: true}
		}
		all = append(all, step)
	}
	for i := range k.Versions {
		switch v := &k.Versions[i]; {
		case s.AwaitsOfficer(k, v):
			all = append(all, KeyStep{Kind: DueDestroy, Version: v.Version, WaitsFor: WaitOfficer, Stuck: true})
		case v.Version < k.Primary && k.isRetiredByClass(class, v) && s.finishUnderClass(class, k, v).By == "":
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
