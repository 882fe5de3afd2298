package pipeline

// noteCredential shows a call's credential to the calendar, whatever the answer was. A connection with a certificate pays for
// two loads, except once a minute.
func (d *door) noteCredential(v *visitor) {
	if d.calls == nil || v == nil || v.err != nil {
		return
	}
	if round := d.calls.Round(); v.noted.Load() != round && d.calls.Note(v.who, v.from) {
		v.noted.Store(round)
	}
}
