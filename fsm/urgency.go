package fsm

// Urgency says how soon a change must be saved in an increment, which is the file that holds the changes since a scheduled backup. Urgency
// is not part of the replicated state.
type Urgency uint8

const (
	// Administrative changes are saved within a minute. An action is administrative unless its row in actions.go says otherwise.
	Administrative Urgency = iota
	// Routine changes come with the daily traffic (payments, certificates and logins), and cause at most one increment an hour.
	Routine
	// Incidental changes do not cause an increment to be written, although the next increment includes them. They are uses of keys,
	// intermediate steps of a change that has its own event, and changes in the operation of nodes, which a restore replaces anyway.
	Incidental
)

// Urgency returns how soon the changes of an action must be saved.
func (a Action) Urgency() Urgency {
	switch d := a.Deed(); {
	case d.Has(routine):
		return Routine
	case d.Has(incidental):
		return Incidental
	}
	return Administrative
}

// Urgency returns how soon the event must be saved. That is the urgency of its action, with one exception: it is routine when a holder
// renews their own client certificate. Such a renewal is recognised from the event's detail, because the event's format is frozen and names
// the holder nowhere else.
func (e Event) Urgency() Urgency {
	if e.Action == "certificate.issue" && e.isAboutCertificateOf(e.Actor) {
		return Routine
	}
	return e.Action.Urgency()
}

// CountConfirmed counts the second-factor devices whose first code has been accepted. The first code completes an enrolment, which is an
// administrative change. But it emits the same event as any login, so a caller needs this count to notice the change.
func (fs Factors) CountConfirmed() (n int) {
	fs.state.factors.Scan(func(_ Actor, f *Factor) bool {
		if f.Step != 0 {
			n++
		}
		return true
	})
	return n
}
