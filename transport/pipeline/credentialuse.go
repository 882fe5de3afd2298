package pipeline

// noteCredential records that a call's credential is still in use, for the calendar of expiry dates. It does so whether or not the call
// succeeded. A connection with a certificate is recorded only once a minute, and its other calls cost two atomic loads.
func (d *door) noteCredential(v *visitor) {
	if d.calls == nil || v == nil || v.err != nil {
		return
	}
	if round := d.calls.Round(); v.noted.Load() != round && d.calls.Note(v.who, v.from) {
		v.noted.Store(round)
	}
}
