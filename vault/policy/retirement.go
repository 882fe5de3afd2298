package policy

import (
	"net/netip"

	"github.com/conclave-vault/conclave/fsm"
)

// Facts returns what a command about a folder records of its caller, so that RetirementPermits can evaluate their grants later.
func (p Principal) Facts(s *fsm.State) fsm.CallerFacts {
	facts := fsm.CallerFacts{Groups: string(p.GroupsIn(s)), Factor: p.SecondFactor(s)}
	if p.Call.From.IsValid() {
		facts.From = p.Call.From.String()
	}
	return facts
}

// RetirementPermits returns a function that reports whether the caller of a retirement, or of its cancellation, has the right to a key.
//
// It judges a grant's hours at the time of the request. Otherwise approvers who read the request at night would see fewer keys than
// the command takes by day.
func RetirementPermits(s *fsm.State, r fsm.Retirement) func(*fsm.Key) bool {
	from, _ := netip.ParseAddr(r.Order.Caller.From) // the zero address is in no network that allows, and in every one that denies
	q := Question{
		ID: r.By, Groups: Names(r.Order.Caller.Groups), Call: Call{From: from, At: r.Since}, Factor: r.Order.Caller.Factor,
		Deed: r.RightNeeded().Deed(),
	}
	return func(k *fsm.Key) bool {
		q.On = fsm.Resource{Name: k.Name, Key: k}
		if r.By == "" || !q.Ask(s, nil).Allowed {
			return false
		}
		// A retirement signs off, so a deny rule for that right forbids it, as it forbids a sign-off of one key.
		signOff := q
		signOff.Deed = fsm.ActionSignOff.Deed()
		return r.Cancels || !signOff.Ask(s, nil).forbidden
	}
}
