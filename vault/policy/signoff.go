package policy

import "github.com/conclave-vault/conclave/fsm"

// requiredRight returns the right that a caller needs for an action. Usually that is the action's own right, so the Question for
// RequiredRight is built only when it may matter.
func requiredRight(s *fsm.State, p Principal, a fsm.Action, on fsm.Resource) *fsm.Deed {
	d := a.Deed()
	if !d.Has(fsm.ByName) {
		return d
	}
	return p.Asks(s, d, on).RequiredRight(s)
}

// RequiredRight returns the right that must be checked to answer q. That is the requested right, with one exception. A caller who may
// destroy a key may also sign off its versions, unless a deny rule forbids the sign-off. For such a caller the result is the right to
// destroy, and the state machine then requires the approvals for a destruction.
func (q Question) RequiredRight(s *fsm.State) *fsm.Deed {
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

// SignOffGrant returns the id of a grant that allows the caller to sign off a key's versions, or "" if there is none. If there are several,
// it prefers a grant that needs no further approval.
func SignOffGrant(s *fsm.State, p Principal, k *fsm.Key) string {
	if k == nil {
		return ""
	}
	var id string
	answer := p.Asks(s, fsm.ActionSignOff.Deed(), fsm.Resource{Name: k.Name, Key: k}).Ask(s, func(g *fsm.Grant, misses string) {
		if !g.Deny && misses == "" && (id == "" || len(s.Approvals().UnmetSignOffRules(g, k)) == 0) {
			id = g.ID()
		}
	})
	if !answer.Allowed {
		return ""
	}
	return id
}
