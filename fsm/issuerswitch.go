package fsm

import (
	"slices"
	"time"
)

// This file lets a new version of a CA's key publish its CRL for a while before it starts to issue, when the version is certified by hand.
//
// Such a version is already active, because it may have had to sign a certificate request. For the wait, the version that has been issuing
// is made the primary version again. The new version is then a published successor, like those in rollover.go.

// waitsToIssue reports whether a CA's version was certified by hand and is still waiting to issue. During the wait it only publishes its
// CRL.
func (v *KeyVersion) waitsToIssue() bool { return v.Dates != nil && !v.Dates.IssuesAt.IsZero() }

// plannedSwitch returns the date on which a version will automatically become the primary version, or zero if there is no such date.
func (v *KeyVersion) plannedSwitch() Time {
	switch {
	case v.Dates == nil:
		return 0
	case v.State == StatePreActive:
		return v.Dates.ActivateAt
	case v.State == StateActive:
		return v.Dates.IssuesAt
	}
	return 0
}

// StartsIssuingAt returns when a certified version of a CA will start to issue. It returns zero if the version is not waiting to issue.
func (k *Key) StartsIssuingAt(n Version) Time {
	if v := k.VersionRecord(n); v != nil && v.PublishFor != 0 {
		return v.plannedSwitch()
	}
	return 0
}

// NextChain returns the certificate chain under which a CA will issue next. If a version was certified by hand and is waiting to issue,
// that is its chain. Otherwise it is the current chain, as Signing returns it.
func (is Issuers) NextChain(name KeyName) (Chain, bool) {
	k := is.state.KeyRecord(name)
	signing, certified := is.Signing(name)
	for _, c := range slices.Backward(is.Of(name).Chains) {
		if v := k.VersionRecord(c.Version); c.Version > signing.Version && v.waitsToIssue() && v.State < StateDeactivated {
			return c, true
		}
	}
	return signing, certified
}

// checkPublication validates SetIssuer.PublishFor, the time for which a new version publishes its CRL before it issues. It returns the
// version that keeps issuing in the meantime. If no version can issue now, it returns 0 and the new version does not wait, because waiting
// would only prolong the outage.
func (c SetIssuer) checkPublication(x *execution, k *Key) (Version, error) {
	if c.PublishFor == 0 {
		return 0, nil
	}
	if c.Chain == nil {
		return 0, invalid("a time of publication needs a certificate")
	}
	if err := CheckPublicationPeriod(c.PublishFor); err != nil {
		return 0, err
	}
	present, certified := x.state.Issuers().Signing(k.Name)
	if !certified || !present.NotAfter.After(x.state.now) || present.CheckMayIssue(x.state) != nil ||
		k.VersionRecord(present.Version).State != StateActive {
		return 0, nil
	}
	switch v := k.VersionRecord(c.Chain.Version); {
	case v.Version <= present.Version:
		return 0, refuse(CodeState, "version %d of %s issues already, so only a later version can publish first: rotate the key, "+
			"or leave out the time of publication", present.Version, k.Name)
	case v.State != StateActive:
		return 0, refuse(CodeState, "version %d of %s is %s, and only an active version can publish first", v.Version, k.Name, v.State)
	case !present.NotAfter.After(x.state.now.Add(c.PublishFor)):
		return 0, refuse(CodeState, "the present certificate of %s expires on %s, before the new version would issue: "+
			"choose a shorter time of publication", k.Name, stamp(present.NotAfter))
	}
	return present.Version, nil
}

// CheckPublicationPeriod returns an error unless d is a valid time for a CA's next version to publish its CRL before it issues.
func CheckPublicationPeriod(d time.Duration) error {
	if d < time.Second || d > MaxPeriod || d%time.Millisecond != 0 {
		return invalid("the time of publication is %s: it must be whole milliseconds between a second and 100 years", d)
	}
	return nil
}

// delaySwitchForCRL delays a CA's switch to a new version, so that the new version can publish its CRL first. The parameter issuing names
// the version that is primary during the wait, and next names the version that takes over afterwards.
func (k Key) delaySwitchForCRL(x *execution, issuing, next Version, wait time.Duration) {
	if k.Primary != issuing {
		k.makePrimary(x, issuing)
		x.emit(Event{
			Action: actionSetPrimary, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: issuing,
			Reason: "it issues until its successor has published a CRL",
		})
	}
	v, _ := k.Version(next)
	v.PublishFor = wait
	v.Dates = v.Dates.with(func(d *Dates) { d.IssuesAt = x.state.now.Add(wait) })
	k.putVersion(x, v)
}

// replanSwitchesAfterRevocation reconsiders every version that is waiting to issue, after a CA certificate has been revoked. If the waiting
// version's own chain may no longer issue, its switch is cancelled. If only the current chain may no longer issue, the switch becomes due
// at once.
func (x *execution) replanSwitchesAfterRevocation() {
	issuers := x.state.Issuers()
	for _, one := range issuers.All() {
		signing, _ := issuers.Signing(one.Key)
		for _, c := range one.Chains {
			k, _ := x.state.Key(one.Key)
			switch v, _ := k.Version(c.Version); {
			case !v.waitsToIssue():
			case c.CheckMayIssue(x.state) != nil:
				k.putVersion(x, v.withoutIssuingWait())
			case signing.CheckMayIssue(x.state) != nil:
				v.Dates = v.Dates.with(func(d *Dates) { d.IssuesAt = x.state.now })
				k.putVersion(x, v)
			}
		}
	}
}

// withoutIssuingWait returns a copy of the version that no longer waits to issue.
func (v KeyVersion) withoutIssuingWait() KeyVersion {
	v.PublishFor = 0
	v.Dates = v.Dates.without(func(d *Dates) { d.IssuesAt = 0 })
	return v
}

// switchIssuingVersion makes a CA's version start issuing when its time of publication is over. It is for a version that was certified by
// hand.
func (k Key) switchIssuingVersion(x *execution, d Due) {
	if d.Version > k.Primary {
		k.makePrimary(x, d.Version)
		x.emit(Event{
			Action: actionSetPrimary, Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: d.Version,
			Detail: "due_at=" + stamp(d.At),
		})
	}
	k.putVersion(x, k.VersionRecord(d.Version).withoutIssuingWait())
	x.result.KeyID = k.ID
	x.result.Version = d.Version
}
