package calendar

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
)

// reader decides what one caller sees. The calendar has no right of its own: each entry needs the right to read its subject.
type reader struct {
	state *fsm.State
	who   policy.Principal
}

func (r reader) may(a fsm.Action) bool {
	return policy.Authorize(r.state, r.who, a, fsm.Resource{}) == nil
}

// seesAll depends on rights alone, so it does not reveal whether anything is left out.
func (r reader) seesAll() bool {
	return r.may(fsm.ReadKey) && r.may(fsm.ReadCertificates) && r.may(fsm.ReadTokens) && r.may(fsm.ReadTrusted) &&
		r.may(fsm.ReadGrants) && r.may(fsm.ReadLog)
}

// owns reports whether a credential is the caller's. A token knows only of itself.
func (r reader) owns(e Entry) bool {
	return r.who.ID.Is(r.state.ClusterID(), e.Role, e.Name) && (!r.who.ByToken() || r.who.Serial == e.ID)
}

func (r reader) sees(e Entry) bool {
	if key := e.Key(); key != "" {
		return policy.Authorize(r.state, r.who, fsm.ReadKey, r.state.OfKey(key)) == nil
	}
	switch e.Kind {
	case Certificate:
		return r.owns(e) || r.may(fsm.ReadCertificates)
	case Token, TokenLimit, AWSCredential:
		return r.owns(e) || r.may(fsm.ReadTokens)
	case ExternalCA:
		return r.may(fsm.ReadTrusted)
	case Grant:
		return access.Oversees(r.state, r.who, r.state.Access().Grant(e.ID).Scope)
	case Drill:
		return r.may(fsm.ReadLog) || r.may(fsm.ReadCeremonies)
	default:
		return r.may(fsm.ReadLog)
	}
}

// redact removes what the caller could learn from no log.
func (r reader) redact(e Entry) Entry {
	if len(e.Addresses) > 0 && !r.may(fsm.ReadLog) && !r.may(fsm.ReadUses) {
		e.Addresses = nil
	}
	if e.Kind == CA && !r.may(fsm.ReadLog) { // an obstacle may name the parent CA
		e.Detail = ""
	}
	return e
}
