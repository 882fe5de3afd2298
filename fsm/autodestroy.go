package fsm

import (
	"slices"
	"time"
)

// isRetiredByClass reports whether the auto_destroy setting of class c applies to version v. If it does, the version is destroyed
// automatically some time after it is finished, which means that no data needs it any more.
func (k *Key) isRetiredByClass(c *Class, v *KeyVersion) bool {
	return c.AutoDestroy != 0 && k.mayRetire(c, v)
}

// mayRetire reports whether the schedule may begin the destruction of a version, for a class or for the retirement of a folder.
func (k *Key) mayRetire(c *Class, v *KeyVersion) bool {
	inService := v.State > StatePreActive && v.State < StateDestroyScheduled
	if !inService && (!v.DestructionInterrupted() || v.keepEvidence(c) != nil) {
		return false
	}
	mayHaveCertificates := k.Issues != "" && v.IssuedUntil.IsZero()
	return !mayHaveCertificates && k.Kind().AutoDestroy && !k.Name.Own() && !k.mayBeInCloud(v)
}

// earliestRetirement returns the earliest time at which the schedule begins a version's waiting period, or zero if it never does. The date
// of a folder's retirement replaces the date of the class, because approvers have agreed to it.
func (k *Key) earliestRetirement(c *Class, v *KeyVersion) Time {
	if (c.AutoDestroy == 0 && !v.RetiresWithFolder()) || !k.mayRetire(c, v) {
		return 0
	}
	switch f := k.finish(c, v, 0); {
	case f.By == "":
		return 0
	case v.RetiresWithFolder():
		return v.SignOff.WaitFrom
	default:
		return f.At.Add(c.AutoDestroy)
	}
}

// retirementWait returns the length of the waiting period that the schedule begins at the given time.
func (v *KeyVersion) retirementWait(c *Class, begins Time) time.Duration {
	if v.RetiresWithFolder() {
		return max(c.MinDestroyWait, v.SignOff.DestroyFrom.Sub(begins))
	}
	return c.MinDestroyWait
}

// DestructionInterrupted reports whether the version was scheduled for destruction because no data needed it, but the destruction date has
// since been cleared without any known objection. That happens in two ways. A new epoch may have cleared the date. Or the destruction was
// put on hold, and a later sign-off ended the hold. A class with auto_destroy treats such a version as if its destruction had not been
// scheduled yet.
func (v *KeyVersion) DestructionInterrupted() bool {
	undated := v.State == StateDestroyScheduled && v.DestroyIfFinished && v.DestroyAt.IsZero()
	withdrawn := v.SignOff != nil && !v.SignedOff() && v.SignOff.WithdrawnFor != BecauseRestored
	return undated && v.Held == nil && !withdrawn
}

// AwaitsOfficer reports whether a version's destruction is waiting for a person to act. That is the case if the destruction is scheduled
// but has no date, and neither the class's auto_destroy setting nor the retirement of its folder will set one.
func (s Schedule) AwaitsOfficer(k *Key, v *KeyVersion) bool {
	if v.State != StateDestroyScheduled || !v.DestroyAt.IsZero() {
		return false
	}
	class := s.state.Classes().Record(k.Class)
	return !k.mayRetire(class, v) || (class.AutoDestroy == 0 && !v.RetiresWithFolder())
}

// mayBeInCloud reports whether a version may have been exported to a cloud key manager. In case of doubt it returns true: when the
// destination of an export was not recorded, or when Key.Copies is full and may have dropped the record.
func (k *Key) mayBeInCloud(v *KeyVersion) bool {
	if v.Dates == nil || v.Dates.ExportedAt.IsZero() {
		return false
	}
	recorded := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version })
	inCloud := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version && c.Cloud != "" })
	return inCloud || !recorded || len(k.Copies) == MaxCopies
}

// demandAutoDestroyApprovals requires the approvals for destroying keys when a class with auto_destroy is created. They must be given now,
// because the class later destroys versions without asking. Even a new class can affect applications: if it reuses the name of a deleted
// class, they may already be allowed to create keys in it.
func (c Class) demandAutoDestroyApprovals(x *execution) error {
	if c.AutoDestroy == 0 || !x.state.keepsVersions() {
		return nil
	}
	return x.need("class "+c.Name+" destroys versions without asking again", x.state.Approvals().For(ActionDestroy.Deed(), &c)...)
}

// retire deactivates a version that no data needs any more, and schedules its destruction. It asks for no approvals, because they were
// given when auto_destroy was set on the class, or when the folder's retirement was ordered.
func (k Key) retire(x *execution, n Version) error {
	if err := k.openBarrier(x); err != nil {
		return err
	}
	class := x.state.Classes().Record(k.Class)
	order := ChangeKey{Name: k.Name, Version: n, Action: ActionDeactivate, Reason: "auto_destroy of class " + class.Name, IfFinished: true}
	if v := k.VersionRecord(n); v.RetiresWithFolder() {
		order.Reason = retirementReason(v.SignOff.Retirement)
	}
	if _, applies := targetOf(order, *k.VersionRecord(n)); applies {
		order.applyScheduledChange(x, k)
		k, _ = x.state.Key(k.Name)
	}
	order.Action = ActionDestroy
	order.After = k.VersionRecord(n).retirementWait(class, x.state.now)
	order.applyScheduledChange(x, k)
	return nil
}

// restartWaitingPeriods restarts all waiting periods that end in an automatic switch to a new key version, or in an automatic destruction.
// These periods are meant to give users time to react. It is called when the cluster cannot tell for how much of that time it was available
// to them.
func (x *execution) restartWaitingPeriods() {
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
