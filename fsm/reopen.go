package fsm

// reopen lets versions process data again whose recipient period has ended, if their present class gives them more time. They stay
// deactivated, and a suspension stays in force.
func (c ChangeKey) reopen(x *execution, k Key, fit []Version) {
	for _, n := range fit {
		v, _ := k.Version(n)
		x.emit(Event{
			Subject: keySubject(k.Name), SubjectID: string(k.ID), Version: n, From: v.State.String(), To: v.State.String(),
			Reason: c.Reason, Detail: "class=" + k.Class + " processing_ended_at=" + stamp(v.Dates.ProcessingEndedAt),
		})
		v.Dates = v.Dates.without(func(d *Dates) { d.ProcessingEndedAt = 0 })
		k.putVersion(x, v)
		x.result.Version = n
	}
	x.result.KeyID = k.ID
}

// withinPeriod returns those of the given versions whose recipient period still runs in the key's class.
func (k *Key) withinPeriod(x *execution, versions []Version) ([]Version, error) {
	period := x.state.Classes().Record(k.Class).RecipientPeriod
	var running []Version
	var end Time
	for _, n := range versions {
		end = k.VersionRecord(n).ActivatedAt.Add(period)
		if period == 0 || end.After(x.state.now) {
			running = append(running, n)
		}
	}
	if len(running) == 0 {
		return nil, refuse(CodeState, "in class %s, the recipient period of key %s version %d ended at %s: "+
			"first move the key to a class with a longer one, or none (conclave key set-class)",
			k.Class, k.Name, versions[len(versions)-1], stamp(end))
	}
	return running, nil
}
