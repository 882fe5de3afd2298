package fsm

// Urgency says how soon a change must reach the increment of a scheduled backup. It is not part of the replicated state.
type Urgency uint8

const (
	// Administrative changes are saved within a minute. Every action is administrative unless its row says otherwise.
	Administrative Urgency = iota
	// Routine changes come with the daily traffic (payments, certificates and logins), and cause at most one increment an hour.
	Routine
	// Incidental changes cause no increment, although the next increment includes them. They are uses, steps towards a
	// change that has its own event, and the operation of the nodes, which a restore replaces.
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

// Urgency returns the urgency of the event's action, except that a holder's renewal of their own client
// certificate is routine. The form of that event is frozen, and it names the holder only in its detail.
func (e Event) Urgency() Urgency {
	if e.Action == "certificate.issue" && e.heldBy(e.Actor) {
		return Routine
	}
	return e.Action.Urgency()
}

// CountConfirmed counts the devices whose first code was accepted. That code completes an enrolment, which is an
// administrative change, but it emits the same event as any login.
func (fs Factors) CountConfirmed() (n int) {
	fs.state.factors.Scan(func(_ Actor, f *Factor) bool {
		if f.Step != 0 {
			n++
		}
		return true
	})
	return n
}
