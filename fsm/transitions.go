package fsm

// target is NIST SP 800-57 Part 1 Rev. 5 §7.3 as far as users order it: the states from which each action leads, and to
// where. Destroy-scheduled returns by cancel to the state before, which is never active. Destroying and destroyed are reached by dates and
// receipts, which have entries of their own (ExecuteDue, RecordErasure).
func target(action Action, from KeyState) (KeyState, bool) {
	switch action {
	case ActionActivate:
		return StateActive, from == StatePreActive
	case ActionSuspend:
		return StateSuspended, from == StateActive
	case ActionResume:
		return StateActive, from == StateSuspended
	case ActionDeactivate:
		return StateDeactivated, from == StateActive || from == StateSuspended
	case ActionCompromise:
		return compromiseTarget(from)
	case ActionDestroy:
		ok := from == StatePreActive || from == StateSuspended || from == StateDeactivated || from == StateCompromised
		return StateDestroyScheduled, ok
	default:
		return StateUnknown, false
	}
}

// compromiseTarget: what is learnt after the destruction is recorded too, because data protected under the key may be read.
func compromiseTarget(from KeyState) (KeyState, bool) {
	switch from {
	case StatePreActive, StateActive, StateSuspended, StateDeactivated:
		return StateCompromised, true
	case StateDestroyed:
		return StateDestroyedCompromised, true
	default:
		return StateUnknown, false
	}
}

// targetOf adds the actions whose target depends on more than the state.
func targetOf(c ChangeKey, v KeyVersion) (KeyState, bool) {
	switch action := c.meaning(); action {
	case ActionCompromise:
		if c.onlyRefusesSignatures(v) {
			return v.State, true
		}
		if v.State == StateDestroyScheduled { // it stays so, and a cancel finds it compromised
			return StateDestroyScheduled, v.Before != StateCompromised
		}
		return target(action, v.State)
	case ActionDeactivate:
		if v.State == StateDestroyScheduled { // likewise: else a cancel and a resume would put it into use again
			return StateDestroyScheduled, v.Before == StateSuspended
		}
		return target(action, v.State)
	case ActionSuspend:
		if v.underlying() == StateDeactivated { // it stays so, and stops decrypting
			return v.State, v.Suspension == nil
		}
		return target(action, v.State)
	case ActionResume:
		if v.Paused() {
			return StateDeactivated, true
		}
		return target(action, v.State)
	case ActionActivate:
		return StateActive, v.State == StatePreActive && !v.Unproved()
	case ActionReopen:
		return StateDeactivated, v.State == StateDeactivated && (v.processingEnded() || v.AgreementStopped)
	case ActionCancelDestroy:
		// Never to active: whatever was relied on while the destruction was announced may be gone elsewhere. For objects, see revived.
		return v.Before, v.State == StateDestroyScheduled && v.Before != StateActive && v.Before != StateUnknown
	case ActionDestroy:
		if v.State == StateDestroyScheduled { // ordered before the cluster lost its latest entries, and now confirmed
			return StateDestroyScheduled, v.DestroyAt.IsZero()
		}
		return target(action, v.State)
	default:
		return target(action, v.State)
	}
}

// After returns the state to which an action leads from s, or StateUnknown if the action is refused. It is for clients, which
// know a version's state but not its history: it assumes a version without a suspension beside its state, and cannot tell
// where a cancelled destruction returns to.
func (s KeyState) After(action Action) KeyState {
	if to, ok := targetOf(ChangeKey{Action: action}, KeyVersion{State: s}); ok {
		return to
	}
	return StateUnknown
}

// Accepts reports whether an action applies to a version in state s, under the assumptions of After.
func (s KeyState) Accepts(action Action) bool { return s.After(action) != StateUnknown }

// revokedAs maps KMIP's revocation reason to NIST's state: a compromise compromises, everything else deactivates.
func revokedAs(reason string) Action {
	if r, err := ParseRevocation(reason); err == nil && r.Compromises() {
		return ActionCompromise
	}
	return ActionDeactivate
}

// changed returns v after c, at an index and a log time; to is what targetOf said.
func changed(v KeyVersion, c ChangeKey, to KeyState, index uint64, now Time) KeyVersion {
	if c.onlyRefusesSignatures(v) {
		v.SignaturesRefused = true
		return v
	}
	from := v.State
	v = v.stillSuspended()
	if from == to && c.Action == ActionSuspend {
		v.Suspension = &Suspension{index, c.Reason}
		return v
	}
	if from == to && c.Action == ActionDestroy {
		v.DestroyAt, v.ChangedAt, v.ChangedIndex = now.Add(c.After), now, index
		return v
	}
	if from == to && c.Action == ActionResume {
		v.Suspension = nil
		return v
	}
	if from == to && c.meaning() == ActionDeactivate {
		v.Before, v.Reason = StateDeactivated, c.Reason
		return v
	}
	if from == to {
		v.Before, v.Reason = StateCompromised, c.Reason
		return v.compromised(c, now)
	}
	v.State, v.ChangedAt, v.ChangedIndex = to, now, index
	if c.Action != ActionDestroy && c.Action != ActionCancelDestroy && c.Action != ActionActivate {
		v.Reason = c.Reason // a destruction leaves the reason of the state to which a cancel returns; the log has its own
	}
	switch to {
	case StateActive:
		v.Suspension = nil
		if c.Action == ActionActivate {
			v.ActivatedAt = now
			v.Dates = v.Dates.without(func(d *Dates) { d.ActivateAt, d.PutOff = 0, 0 })
		}
	case StateCompromised, StateDestroyedCompromised:
		if from != StateDestroyScheduled { // a cancel returns to what was recorded then
			v = v.compromised(c, now)
		}
	case StateDestroyScheduled:
		v.Before, v.DestroyAt = from, now.Add(c.After)
		// A cancelled destruction must not end in an activation by itself; resuming the key plans that again. An end that was planned stays.
		v.Dates = v.Dates.without(func(d *Dates) { d.ActivateAt, d.PutOff = 0, max(d.ActivateAt, d.PutOff) })
	}
	if from == StateDestroyScheduled {
		v.Before, v.DestroyAt = StateUnknown, 0
	}
	return v
}

func (v KeyVersion) compromised(c ChangeKey, now Time) KeyVersion {
	v.CompromisedAt, v.OccurredAt, v.SignaturesRefused = now, c.OccurredAt, c.RefuseSignatures
	if !v.State.Destroyed() { // else there is nothing to know it by
		v.Tainted = materialHash(v.PublicKey, v.Blob)
	}
	if c.OccurredAt.IsZero() {
		v.OccurredAt = now
	}
	return v
}
