package fsm

import "slices"

// retires reports whether the class destroys a version once it has been finished for long enough.
func (k *Key) retires(c *Class, v *KeyVersion) bool {
	inService := v.State > StatePreActive && v.State < StateDestroyScheduled
	if !inService && !v.DestructionInterrupted() {
		return false
	}
	mayHaveCertificates := k.Issues != "" && v.IssuedUntil.IsZero()
	return c.AutoDestroy != 0 && !mayHaveCertificates && k.Kind().AutoDestroy && !k.Name.Own() && !k.mayBeInCloud(v)
}

// DestructionInterrupted reports whether a new epoch has taken the date from the destruction of a finished version, and nobody is
// known to have objected. A class with auto_destroy treats such a version like one that it has yet to schedule.
func (v *KeyVersion) DestructionInterrupted() bool {
	undated := v.State == StateDestroyScheduled && v.DestroyIfFinished && v.DestroyAt.IsZero()
	withdrawn := v.SignOff != nil && !v.SignedOff() && v.SignOff.WithdrawnFor != WithdrawnRestored
	return undated && v.Held == nil && !withdrawn
}

// AwaitsOfficer reports whether a version's destruction has no date, and only a person can give it one.
func (s Schedule) AwaitsOfficer(k *Key, v *KeyVersion) bool {
	return v.State == StateDestroyScheduled && v.DestroyAt.IsZero() && !k.retires(s.state.Classes().Record(k.Class), v)
}

// mayBeInCloud is also true for an export whose destination is not recorded, or may have dropped out of the list.
func (k *Key) mayBeInCloud(v *KeyVersion) bool {
	if v.Dates == nil || v.Dates.ExportedAt.IsZero() {
		return false
	}
	recorded := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version })
	inCloud := slices.ContainsFunc(k.Copies, func(c Copy) bool { return c.Version == v.Version && c.Cloud != "" })
	return inCloud || !recorded || len(k.Copies) == MaxCopies
}

// retire deactivates a finished version and schedules its destruction. The approvals for that were given for the class.
func (k Key) retire(x *execution, n Version) error {
	if err := k.openBarrier(x); err != nil {
		return err
	}
	class := x.state.Classes().Record(k.Class)
	order := ChangeKey{Name: k.Name, Version: n, Action: ActionDeactivate, Reason: "auto_destroy of class " + class.Name, IfFinished: true}
	if _, fits := targetOf(order, *k.VersionRecord(n)); fits {
		order.changeAs(x, k)
		k, _ = x.state.Key(k.Name)
	}
	order.Action = ActionDestroy
	order.After = class.MinDestroyWait
	order.changeAs(x, k)
	return nil
}

// spare keeps an old version whose destruction was cancelled, until someone signs it off again.
func (k *Key) spare(x *execution, n Version) {
	v, _ := k.Version(n)
	if x.state.FeatureLevel() < FinishedLevel || n >= k.Primary {
		return
	}
	stated := x.state.Schedule().Finish(k, &v).By != ""
	v.Spared = true
	k.putVersion(x, v)
	if stated {
		k.withdrawSignOff(x, n, WithdrawnCancelled, "its destruction was cancelled")
	}
}

// restartPeriods is for a cluster that cannot tell how much of the time so far its users have had. Every wait that ends in
// an automatic switch or destruction starts again.
func (x *execution) restartPeriods() {
	if x.state.FeatureLevel() < FinishedLevel {
		return
	}
	x.state.ledger.PeriodsSince = x.state.now
	x.republish(x.state.now, x.state.Schedule().Publishing())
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
