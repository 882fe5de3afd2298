package calendar

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
	"github.com/conclave-vault/conclave/vault/policy"
)

const (
	// LossShown is how long an alert reports a loss that has happened.
	LossShown = 7 * day
	// callersWithin is how long a refused caller keeps a warning raised. It spans the pause of a weekly job.
	callersWithin = 8 * day
	// writersWithin spans the pause of a monthly job, because a deactivation cannot be undone. It exceeds the time for which a date
	// is announced, so a warning that a write has raised then lasts until the date.
	writersWithin = 35 * day
)

var lossKinds = map[fsm.DueKind]Kind{
	fsm.DueDeactivate: Deactivation, fsm.DueProcessingEnd: RecipientEnd, fsm.DueRetire: EndOfUse, fsm.DueDestroy: Destruction,
}

// keys never reads a decoy's mark. For alerts it visits only the keys that the state's indexes list.
func (c Calendar) keys(within time.Duration, add func(Entry)) {
	var walk fsm.KeyWalk
	if within <= Month {
		walk.Among = c.State.ShortlistLosses(c.Now, Month)
	}
	for k := range c.State.Walk(walk) {
		for _, l := range c.State.Schedule().Losses(k, c.Now) {
			if l.Lapsed(k) || l.Within(c.Now, max(within, Month)) {
				add(c.loss(k, l))
			}
		}
		if at := c.State.Schedule().VersionLimitDate(k, c.Now); !at.IsZero() {
			e := c.dated(VersionLimit, string(k.Name), at)
			e.LastUse = c.lastUse(k)
			add(e.announcedIf(c.near(at, Month) && !c.neverUsed(k), VersionsRunningOut))
		}
	}
}

func (c Calendar) lastUse(k *fsm.Key) (last fsm.Time) {
	if use := c.State.Ledger().Record(k.ID); use != nil {
		for _, v := range use.Versions {
			last = max(last, v.LastUsed)
		}
	}
	return last
}

func (c Calendar) neverUsed(k *fsm.Key) bool {
	return !slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return !c.State.Schedule().NeverUsed(k, v) })
}

func (c Calendar) loss(k *fsm.Key, l fsm.Loss) Entry {
	v := k.VersionRecord(l.Version)
	use, _ := c.State.Ledger().Record(k.ID).Version(l.Version)
	e := Entry{Kind: lossKinds[l.Kind], Name: string(k.Name), Version: l.Version, At: l.At, Past: l.Done, LastUse: use.LastUsed}
	schedule := c.State.Schedule()
	endsKey := l.Kind == fsm.DueDeactivate && (l.Final || l.Lapsed(k))
	switch {
	case l.ByClass: // the alert follows when the destruction has been scheduled, so that an officer can cancel it
		e.Renews = true
		e.Detail = "by auto_destroy of class " + k.Class
		if v.RetiresWithFolder() {
			e.Detail = "by the retirement of its folder"
		}
		return e
	case endsKey:
		e.LastUse = c.lastUse(k)
		e.remedy = c.keyRemedy(k, l)
	case l.Kind == fsm.DueDeactivate && !l.Done && c.stillWritten(k, v, use):
		e.Detail = "replaced, but still named by a caller"
		e.remedy = moveCallers
		return e.announcedIf(l.Within(c.Now, Month), VersionsEndingInUse)
	case (l.Kind == fsm.DueDestroy && v.DestroyIfFinished) || schedule.FinishedBy(k, v, l.At):
		e.Renews = true
		e.Detail = "finished by then"
		// The statement that finished it may be wrong, and only a destruction cannot be undone.
		return e.announcedIf(l.Kind == fsm.DueDestroy && !l.Done && l.Within(c.Now, Month), DestructionComing)
	case l.Kind != fsm.DueDestroy && schedule.NeverUsed(k, *v):
		e.Renews = l.Kind == fsm.DueDeactivate
		e.unused = true
		e.Detail = "never used"
		return e
	default:
		e.Renews = l.Kind == fsm.DueDeactivate
	}
	inUse := !endsKey || !c.neverUsed(k)
	if l.Done {
		e.Alert = c.alertAfter(k, l, max(use.LastAsked, min(e.LastUse, l.At)), inUse)
	} else if l.Within(c.Now, Month) {
		e.Alert = alertBefore(l, inUse)
	}
	return e
}

// stillWritten reports whether a caller has lately used a replaced version for something that its deactivation ends.
func (c Calendar) stillWritten(k *fsm.Key, v *fsm.KeyVersion, use fsm.VersionUse) bool {
	if keyops.OfAlgorithm(k.Algorithm).Has(fsm.OpDerive) && !c.State.NeedsActiveVersion(fsm.OpDerive) {
		return false
	}
	called := !v.WrittenAt.After(use.LastUsed) // a change of the primary version sets WrittenAt too
	return v.Version != k.Primary && !v.SignedOff() && called && v.WrittenAt.After(c.Now.Add(-writersWithin))
}

func alertBefore(l fsm.Loss, inUse bool) string {
	switch {
	case l.Kind == fsm.DueDestroy:
		return DestructionComing
	case l.Kind == fsm.DueProcessingEnd:
		return DecryptionEnding
	case l.Final && inUse:
		return KeysEnding
	}
	return VersionsEnding
}

// alertAfter keeps a warning while there are callers. Then a notice stands for the job that runs once a year.
func (c Calendar) alertAfter(k *fsm.Key, l fsm.Loss, lastCall fsm.Time, inUse bool) string {
	recent := l.Within(c.Now, LossShown)
	called := lastCall.After(c.Now.Add(-callersWithin))
	switch {
	case l.Kind == fsm.DueProcessingEnd && (recent || called):
		return DecryptionEnded
	case l.Lapsed(k) && called:
		return KeysEnding
	case recent && l.Kind == fsm.DueDestroy:
		return DestructionDone
	case recent:
		return VersionsEnded
	case l.Lapsed(k) && inUse:
		return KeysLapsed
	}
	return ""
}

// issuers has the certificates of X.509 CAs. Other issuers end only with their keys.
func (c Calendar) issuers(add func(Entry)) {
	issuers := c.State.Issuers()
	for ca := range cahealth.All(c.State, c.Now) {
		k := ca.Key
		step, blocked := policy.BlockedRenewalStep(c.State, k, c.Now)
		if blocked {
			renewal := Entry{Kind: CARenewal, Name: string(k.Name), At: step.At, LastUse: c.lastUse(k), Detail: step.Obstacle}
			add(renewal.announcedIf(step.Near, RenewalsBlocked))
		}
		chain, certified := issuers.Signing(k.Name)
		v := ca.Issuing()
		stopped := k.Issues == fsm.IssuesX509 && v.State == fsm.StateDeactivated && ca.Outage()
		if !stopped && (!certified || v.State > fsm.StateSuspended) {
			continue
		}
		e := c.dated(CA, string(k.Name), issuers.End(k, chain))
		if stopped {
			e = c.dated(CA, string(k.Name), v.ChangedAt)
		}
		e.Version = v.Version
		e.LastUse = c.lastUse(k)
		if _, waits := policy.NextVersionChain(c.State, k); waits || k.Renewal != nil {
			e.Detail = step.Obstacle
			e.Renews = !blocked
		}
		add(e.announcedIf(stopped || issuers.Ending(issuers.Of(k.Name), c.Now.Add(Month)), IssuersEnding))
		if end, due := ca.RootEnding(); !end.IsZero() {
			root := c.dated(Root, e.Name, fsm.TimeOf(end))
			root.LastUse = e.LastUse
			add(root.announcedIf(due, RootsEnding))
		}
	}
}
