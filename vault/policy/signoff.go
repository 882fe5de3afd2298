package policy

import "github.com/conclave-vault/conclave/fsm"

// rightFor returns the right that decides an action. It builds a Question only where DecidingRight needs one.
func rightFor(s *fsm.State, p Principal, a fsm.Action, on fsm.Resource) *fsm.Deed {
	d := a.Deed()
	if !d.Has(fsm.ByName) {
		return d
	}
	return p.Asks(s, d, on).DecidingRight(s)
}

// DecidingRight returns the right that decides the question. A caller who may destroy a key may also sign it off, unless that is
// denied. The state machine then asks for the approvals to destroy.
func (q Question) DecidingRight(s *fsm.State) *fsm.Deed {
	if q.Deed.Action.Granted() != fsm.ActionSignOff {
		return q.Deed
	}
	destroy := q
	destroy.Deed = fsm.ActionDestroy.Deed()
	if !q.Ask(s, nil).forbidden && destroy.Ask(s, nil).Allowed {
		return destroy.Deed
	}
	return q.Deed
}

// SignOffGrant returns the id of a grant that gives the caller sign-off on a key, or "". It prefers a grant with
// which no further approval is needed.
func SignOffGrant(s *fsm.State, p Principal, k *fsm.Key) string {
	if k == nil {
		return ""
	}
	var id string
	answer := p.Asks(s, fsm.ActionSignOff.Deed(), fsm.Resource{Name: k.Name, Key: k}).Ask(s, func(g *fsm.Grant, misses string) {
		if !g.Deny && misses == "" && (id == "" || len(s.Approvals().NotGivenForGrant(g, k)) == 0) {
			id = g.ID()
		}
	})
	if !answer.Allowed {
		return ""
	}
	return id
}

// ReliesOnSignOff reports whether the caller has a grant of sign-off on a key, and without it would lack the right
// to destroy the key or would need approvals.
func ReliesOnSignOff(s *fsm.State, p Principal, k *fsm.Key) bool {
	if SignOffGrant(s, p, k) == "" {
		return false
	}
	approvals := s.Approvals().For(fsm.ActionDestroy.Deed(), s.Classes().Record(k.Class))
	return len(approvals) > 0 || Authorize(s, p, fsm.ActionDestroy, s.OfKey(k.Name)) != nil
}
