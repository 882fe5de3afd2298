package pipeline

// noteCredential reports the use of a call's credential to the calendar, whatever the call's answer was. For a connection with a
// certificate, this costs two atomic loads, except once a minute.
func (d *door) noteCredential(v *visitor) {
	if d.calls == nil || v == nil || v.err != nil {
		return
	}
	if round := d.calls.Round(); v.noted.Load() != round && d.calls.Note(v.who, v.from) {
		v.noted.Store(round)
	}
}
