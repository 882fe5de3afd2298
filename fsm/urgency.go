package fsm

// Urgency says how soon a change must reach the increment of a scheduled backup. It is not part of the replicated state.
type Urgency uint8

const (
	// Administrative changes are saved within a minute. Every action is administrative unless urgencies lists it.
	Administrative Urgency = iota
	// Routine changes come with the daily traffic, and cause at most one increment an hour.
	Routine
	// Incidental changes cause no increment. The next one has them all the same.
	Incidental
)

// urgencies lists the actions that are not administrative.
var urgencies = map[Action]Urgency{
	// Payments and issued certificates.
	OpSignTransfer: Routine, OpSignRescue: Routine, "key.backed-up": Routine, OpIssue: Routine, "node.certify": Routine,

	// Logins.
	"token.login": Routine, "token.exchange": Routine, "token.renew": Routine, "factor.verify": Routine, "factor.verify-key": Routine,

	// Uses, and what nodes record about them.
	"key.approved-use": Incidental, "key.exception": Incidental, "certificate.locate": Incidental, "node.report": Incidental,
	"node.reserve-use": Incidental, "node.return-use": Incidental, "node.record-use": Incidental, "node.lapse-use": Incidental,
	"usage.anchor": Incidental,

	// Steps towards a change, which has an event of its own. A restore ends the open requests.
	"request.open": Incidental, "request.explain": Incidental, "request.decide": Incidental, "request.end": Incidental,
	"key.stage-addresses": Incidental, endCeremony: Incidental,

	// The running of the nodes, which a restore replaces.
	"ceremony.unseal": Incidental, "ceremony.share": Incidental, "node.unseal": Incidental, "node.restart": Incidental,
	"node.move": Incidental, "node.device": Incidental, "node.take-grace": Incidental, "node.end-grace": Incidental,
	"node.age-grace": Incidental, "cluster.keep-time": Incidental, "cluster.lease": Incidental, "log.floor": Incidental,
	"node.hybrid-key": Incidental, "barrier.done": Incidental, "barrier.held": Incidental,
}

// Urgency returns how soon the changes of an action must be saved.
func (a Action) Urgency() Urgency { return urgencies[a] }

// Urgency is that of the event's action, except that a holder's renewal of their own client certificate is routine. That event
// is frozen, and names the holder only in its detail.
func (e Event) Urgency() Urgency {
	if e.Action == "certificate.issue" && e.heldBy(e.Actor) {
		return Routine
	}
	return e.Action.Urgency()
}

// Confirmed counts the devices whose first code was accepted. That code completes an enrolment, which is an
// administrative change, but its event is that of any login.
func (fs Factors) Confirmed() (n int) {
	fs.state.factors.Scan(func(_ Actor, f *Factor) bool {
		if f.Step != 0 {
			n++
		}
		return true
	})
	return n
}
