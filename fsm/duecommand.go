package fsm

import (
	"fmt"
	"slices"
)

// ExecuteDue carries out what has become due. The leader's scheduler proposes it; a second leader may propose the same again, and is
// refused, because the object has another revision by then or the date is gone. So everything due is done exactly once.
type ExecuteDue struct {
	Due      `cbor:"1,keyasint,omitzero"`
	Material Material `cbor:"2,keyasint,omitzero"` // of a rotation
	Renewed  *Renewed `cbor:"3,keyasint,omitempty" level:"5"`
}

// grows: a rotation by age can wait; one that is due by the number of uses keeps a key safe.
func (c ExecuteDue) grows(*State) bool { return c.Kind == DueRotate || c.Kind == DueRenew }

// restricts: the end of a period takes a right away. Carrying out a destruction does not, because the order to destroy already did.
func (c ExecuteDue) restricts() bool {
	return c.Kind == DueDeactivate || c.Kind == DueProcessingEnd || c.Kind == DueRetire
}

// apply refuses whatever is not due in exactly this form by this log's clock.
func (c ExecuteDue) apply(x *execution) error {
	if !c.restricts() {
		x.gives()
	}
	if c.At.After(x.state.now) {
		return refuse(CodeConflict, "%s of %s is due at %s, and the log's time is %s", c.Kind, clip(c.Subject), stamp(c.At), stamp(x.state.now))
	}
	switch c.Kind {
	case DueToken:
		return c.Due.expireToken(x)
	case DueCeremony:
		return c.Due.expireCeremony(x)
	case DueRotate, DueUses, DueActivate, DueDeactivate, DueProcessingEnd, DueDestroy:
		return c.changeKey(x)
	case DueWithdraw, DueRetire, DueRenew:
		if x.state.FeatureLevel() >= FinishedLevel {
			return c.changeKey(x)
		}
	}
	return invalid("%d is not a kind of scheduled action", c.Kind)
}

// replay ends the period, whatever is planned here.
func (c ExecuteDue) replay(r *restore) Taken {
	k := r.livingKey(KeyName(c.Subject))
	if k == nil || !c.restricts() {
		return Taken{}
	}
	c.Revision = k.Revision
	switch v, has := k.Version(c.Version); {
	case c.Kind == DueRetire:
		r.note("the version stays for now, because a restore starts the period of auto_destroy again")
	case !has && c.Kind == DueDeactivate && k.PrimaryVersion().State == StateActive:
		// A version that is lost has ended. This update fails, which holds the key.
		return r.repeat(keySubject(k.Name), UpdateKey{Name: k.Name, Version: c.Version, DeactivateAt: new(r.state.now)})
	case has && c.Kind == DueDeactivate && v.State < StateDeactivated,
		has && c.Kind == DueProcessingEnd && v.State <= StateDeactivated && !v.processingEnded():
		return r.repeat(keySubject(k.Name), c)
	}
	return Taken{}
}

func notDue(d Due) error {
	return refuse(CodeVersionConflict, "%s of %s, version %d, is not due at %s in revision %d: it was already done, or changed",
		d.Kind, clip(d.Subject), d.Version, stamp(d.At), d.Revision)
}

func (c ExecuteDue) changeKey(x *execution) error {
	k, err := x.findKey(KeyName(c.Subject))
	if err != nil {
		return err
	}
	switch {
	case k.Revision != c.Revision || !x.alone && !c.Due.planned(x, k): // a restore repeats it even if the backup has no such date
		return notDue(c.Due)
	case c.Kind == DueDestroy && k.holdIfNeeded(x, c.Version, ""):
		return nil
	case c.postpone(x, k):
		return nil
	case c.Kind == DueActivate && k.VersionRecord(c.Version).waitsToIssue():
		k.switchIssuingVersion(x, c.Due)
		return nil
	case c.Kind == DueWithdraw:
		return k.unpublishVersion(x, c.Version)
	case c.Kind == DueRetire:
		return k.retire(x, c.Version)
	case c.Kind == DueRenew:
		return c.renew(x, k)
	case c.Kind == DueRotate:
		return c.rotate(x, k, "due_at="+stamp(c.At))
	case c.Kind == DueUses:
		v, _ := x.state.Ledger().Record(k.ID).Version(c.Version)
		return c.rotate(x, k, fmt.Sprintf("uses=%d", v.Protected.Total().Operations))
	}
	if c.restricts() {
		if err := k.openBarrier(x); err != nil {
			return err
		}
	}
	i := int(c.Version) - 1
	k.Versions = slices.Clone(k.Versions)
	from := k.Versions[i]
	k.Versions[i] = from.afterDate(c.Kind, x.index, x.state.now)
	detail := "due_at=" + stamp(c.At)
	if c.Kind == DueDeactivate {
		detail += k.Versions[i].keepTrusted(x.state, &k)
	}
	if c.Kind == DueDestroy {
		x.state.cluster.ErasedAt = x.index
	}
	if c.Kind == DueActivate && c.Version > k.Primary {
		k.makePrimary(x, c.Version)
	}
	k.Revision = x.index
	x.state.setKey(k)
	x.result.KeyID, x.result.Version = k.ID, c.Version
	x.emit(Event{
		Action: dueActions[c.Kind], Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: c.Version,
		From: from.State.String(), To: k.Versions[i].State.String(), Detail: detail,
	})
	return nil
}

var dueActions = map[DueKind]Action{
	DueActivate: ActionActivate, DueDeactivate: ActionDeactivate, DueProcessingEnd: "key.end-processing", DueDestroy: "key.destroying",
}

// planned reports whether the index has the date, be it the version's own or its class's, or the version's uses make it due.
func (d Due) planned(x *execution, k Key) bool {
	if d.Kind == DueUses {
		due, _ := x.state.Ledger().wornDue(k.ID)
		return due.Version == d.Version && due.At == d.At
	}
	e := dueEntry{kind: d.Kind, at: d.At, subject: d.Subject, version: d.Version}
	if _, own := x.state.schedule.Get(e); own {
		return true
	}
	class, _ := x.state.Classes().Get(k.Class)
	period := class.period(d.Kind)
	e.class, e.at = class.Name, d.At.Add(-period)
	_, byClass := x.state.schedule.Get(e)
	if d.Kind == DueRotate && k.keepsMACs(&class) {
		_, dates := x.datesForApply(&k)
		byClass = slices.Contains(dates, e)
	}
	return period != 0 && byClass
}

// rotate is a rotation whose material the leader, or a node that it asked, made. The class wants it, so nobody need approve it.
func (c ExecuteDue) rotate(x *execution, k Key, detail string) error {
	if len(k.Versions) >= MaxVersions {
		return refuse(CodeLimit, "key %s has %d versions, which is the limit: create another key", k.Name, MaxVersions)
	}
	if err := k.checkRotation(x, c.Material, origin{public: k.PublicOnly}); err != nil {
		return err
	}
	if class := x.state.Classes().Record(k.Class); k.RollsOver(class) {
		k.publishSuccessor(x, c.Material, class.PublishBefore, detail)
		return nil
	}
	k.addVersion(x, c.Material, 0, "key.rotate", origin{}, detail)
	return nil
}

// afterDate returns v when a date of it has come.
func (v KeyVersion) afterDate(kind DueKind, index uint64, now Time) KeyVersion {
	if kind == DueActivate && v.waitsToIssue() {
		return v.withoutIssuingWait()
	}
	v = v.stillSuspended()
	v.ChangedAt, v.ChangedIndex = now, index
	switch kind {
	case DueActivate:
		v.State, v.ActivatedAt = StateActive, now
		v.PublishFor = 0
		v.Dates = v.Dates.without(func(d *Dates) { d.ActivateAt = 0 })
	case DueDeactivate:
		v.State, v.Reason = StateDeactivated, periodEnded
		v.Dates = v.Dates.without(func(d *Dates) { d.DeactivateAt = 0 })
	case DueProcessingEnd:
		v.Dates = v.Dates.with(func(d *Dates) { d.ProcessingEndedAt = now })
	case DueDestroy:
		v = v.destroying(now)
	}
	return v
}

// expireToken forgets a token. A used token causes no event here: the log has the admission.
func (d Due) expireToken(x *execution) error {
	t, ok := x.state.JoinToken(d.Subject)
	if !ok || t.ExpiresAt != d.At {
		return notDue(d)
	}
	x.state.deleteToken(t.ID)
	if t.UsedBy == nil {
		x.emit(Event{Action: "node.token-expire", Subject: nodeSubject(t.Node), SubjectID: t.ID, Detail: "due_at=" + stamp(d.At)})
	}
	return nil
}

func (d Due) expireCeremony(x *execution) error {
	c, ok := x.state.Ceremonies().Get(CeremonyID(d.Subject))
	if !ok || !c.open() || c.ExpiresAt != d.At || !c.expired(x.state.now) {
		return notDue(d)
	}
	c.lapse(x, "expired at "+stamp(c.ExpiresAt))
	return nil
}
