package fsm

// status is a version's state and suspension, derived from the stored fields. These have a suspension in three forms: as State,
// as Before while a destruction is scheduled, and as a Suspension record beside any other state. In the first two forms the
// record is missing if the suspension is the version's latest change.
type status struct {
	state      KeyState
	underlying KeyState   // see KeyVersion.underlying
	suspended  bool       // a suspension was ordered and not ended by a resume, whatever the state has become since
	by         Suspension // that order
}

func (v *KeyVersion) status() status {
	s := status{state: v.State, underlying: v.underlying()}
	switch {
	case v.Suspension != nil:
		s.suspended, s.by = true, *v.Suspension
	case s.underlying == StateSuspended:
		s.suspended, s.by = true, Suspension{v.ChangedIndex, v.Reason}
	}
	return s
}

// paused reports whether the version is deactivated, and suspended with its key.
func (s status) paused() bool { return s.suspended && s.state == StateDeactivated }

// resumable reports whether the version is suspended or paused, or would be if its destruction were cancelled.
func (s status) resumable() bool { return s.suspended && s.underlying < StateCompromised }

// underlying is the state that a version has, or returns to if its destruction is cancelled.
func (v *KeyVersion) underlying() KeyState {
	if v.State == StateDestroyScheduled {
		return v.Before
	}
	return v.State
}

// stillSuspended returns v with its suspension as a record, so that the suspension survives the next change of state.
func (v KeyVersion) stillSuspended() KeyVersion {
	if s := v.status(); s.suspended && v.Suspension == nil {
		v.Suspension = new(s.by)
	}
	return v
}

// Paused reports whether a version is deactivated, and suspended with its key.
func (v KeyVersion) Paused() bool { return v.status().paused() }

// Suspended says by which order a version is suspended or paused; zero if it is neither.
func (v KeyVersion) Suspended() Suspension {
	if s := v.status(); s.state == StateSuspended || s.paused() {
		return s.by
	}
	return Suspension{}
}

// status is that of the key as a whole, which is its primary version's.
func (k *Key) status() status {
	v := k.PrimaryVersion()
	return v.status()
}

// suspension is the key's; zero if there is none. It lasts through a deactivation and a scheduled destruction.
func (k *Key) suspension() Suspension {
	if s := k.status(); s.underlying != StateCompromised {
		return s.by
	}
	return Suspension{}
}

// stopped reports whether there is such a key, and it was suspended and never resumed. Unlike suspension, it lasts through a
// compromise.
func (k *Key) stopped() bool { return k != nil && !k.Destroyed() && k.status().suspended }
