package fsm

import (
	"cmp"
	"slices"
)

// isRetiredByClass reports whether the class destroys a version once it has been finished for long enough.
func (k *Key) isRetiredByClass(c *Class, v *KeyVersion) bool {
	inService := v.State > StatePreActive && v.State < StateDestroyScheduled
	if !inService && (!v.DestructionInterrupted() || v.keptIn(c) != nil) {
		return false
	}
	mayHaveCertificates := k.Issues != "" && v.IssuedUntil.IsZero()
	return c.AutoDestroy != 0 && !mayHaveCertificates && k.Kind().AutoDestroy && !k.Name.Own() && !k.mayBeInCloud(v)
}

// DestructionInterrupted reports whether the destruction of a finished version has lost its date, although no objection to it is
// known. The date was lost either to a new epoch, or to a hold that a later sign-off has ended. A class with auto_destroy treats such
// a version as if its destruction had not been scheduled yet.
func (v *KeyVersion) DestructionInterrupted() bool {
	undated := v.State == StateDestroyScheduled && v.DestroyIfFinished && v.DestroyAt.IsZero()
	withdrawn := v.SignOff != nil && !v.SignedOff() && v.SignOff.WithdrawnFor != BecauseRestored
	return undated && v.Held == nil && !withdrawn
}

// AwaitsOfficer reports whether a version's destruction has no date, and only a person can set a date.
func (s Schedule) AwaitsOfficer(k *Key, v *KeyVersion) bool {
	return v.State == StateDestroyScheduled && v.DestroyAt.IsZero() && !k.isRetiredByClass(s.state.Classes().Record(k.Class), v)
}

// AutoDestructions returns when each finished version will be destroyed if nobody intervenes, as far as that is planned.
func (s Schedule) AutoDestructions(k *Key, now Time) map[Version]Time {
	class := cmp.Or(s.state.Classes().Record(k.Class), new(Class))
	dates := map[Version]Time{}
	for _, e := range k.duesIn(class) {
		if e.kind == DueDestroy && k.VersionRecord(e.version).DestroyIfFinished {
			dates[e.version] = e.at
		}
		if e.kind == DueRetire { // a step that waits for a suspension to end has no date of its own
			scheduled := max(s.step(k, class, e.kind, e.version, e.at).Until, e.at, now)
			dates[e.version] = scheduled.Add(class.MinDestroyWait)
		}
	}
	return dates
}

// mayBeInCloud reports whether a version may have been exported to a cloud. That includes an export whose destination is not
// recorded, or whose record may have dropped out of Key.Copies.
func (k *Key) mayBeInCloud(v *KeyVersion) bool {
	if v.Dates == nil || v.Dates.ExportedAt.IsZero() {
		return false
	}
	recorded := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version })
	inCloud := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version && c.Cloud != "" })
	return inCloud || !recorded || len(k.Copies) == MaxCopies
}

// demandForAutoDestroy asks for the approvals to destroy if a new class has auto_destroy. They are needed now because the class's
// keys never ask for them again, and because applications may create keys in the class if it takes the name of a deleted class.
func (c Class) demandForAutoDestroy(x *execution) error {
	if c.AutoDestroy == 0 || !x.state.keepsVersions() {
		return nil
	}
	return x.need("class "+c.Name+" destroys versions without asking again", x.state.Approvals().For(ActionDestroy.Deed(), &c)...)
}

// retire deactivates a finished version and schedules its destruction. The approvals for that were given for the class.
func (k Key) retire(x *execution, n Version) error {
	if err := k.openBarrier(x); err != nil {
		return err
	}
	class := x.state.Classes().Record(k.Class)
	order := ChangeKey{Name: k.Name, Version: n, Action: ActionDeactivate, Reason: "auto_destroy of class " + class.Name, IfFinished: true}
	if _, applies := targetOf(order, *k.VersionRecord(n)); applies {
		order.changeUnderOwnAction(x, k)
		k, _ = x.state.Key(k.Name)
	}
	order.Action = ActionDestroy
	order.After = class.MinDestroyWait
	order.changeUnderOwnAction(x, k)
	return nil
}

// restartPeriods restarts every wait that ends in an automatic switch or destruction. It is called when the cluster cannot tell for
// how much of those waits it was available to its users.
func (x *execution) restartPeriods() {
	if x.state.FeatureLevel() < FinishedLevel {
		return
	}
	x.state.ledger.PeriodsSince = x.state.now
	x.restartPublication(x.state.now, x.state.Schedule().KeysPublishingSuccessor())
	var waiting []Due
	x.state.Schedule().walk(lane{kind: DueDestroy}, func(d Due) bool {
		waiting = append(waiting, d)
		return true
	})
	for _, d := range waiting {
		k, _ := x.state.Key(KeyName(d.Subject))
		if v, _ := k.Version(d.Version); v.DestroyIfFinished {
			v.DestroyAt = max(v.DestroyAt, x.state.now.Add(x.state.Classes().Record(k.Class).MinDestroyWait))
			k.putVersion(x, v)
		}
	}
}
