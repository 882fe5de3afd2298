package fsm

import "strings"

// AddsAccess reports whether a past event may have granted access that is still in effect in this state. It assumes that every
// administrative change grants access, unless the change is known not to. A newly added command is therefore reported by default.
func (s *State) AddsAccess(e Event) bool {
	switch e.Action {
	case ActionGrant, "grant.review":
		g := s.Access().Grant(e.SubjectID)
		if e.To == "removed" {
			rule := e.Fields()
			return g == nil && len(rule) > 0 && rule[0].Name == "deny"
		}
		return e.Action == ActionGrant && g != nil && !g.Deny
	case "group.change":
		group := groupWho(strings.TrimPrefix(e.Subject, "group/"))
		return e.To != "" || len(s.Access().index().denies[group]) > 0
	case "certificate.issue", "token.create", "passkey.add":
		return s.revocationOf(e) != nil
	case "authority.deny":
		return e.From == "denied"
	case "key.set-address-list": // only a change that restricts payments stores its command in the event
		return len(e.Command) == 0
	case "key.set-rules":
		return !e.onlyTightens()
	case resetFactor:
		return true
	// New key material gives no access by itself, because only the cluster knows it. The event counts only if it names users.
	case "key.create", "key.rotate", ActionCreateObject, ActionRekeyObject:
		return e.Fields().Has("users")
	case ActionActivate: // an activation adds access, unless it happened as part of the version's creation
		k := s.KeyRecordByID(KeyID(e.SubjectID))
		return !k.lacks(e.Version) && e.Version > 0 && k.Versions[e.Version-1].CreatedAt != e.Time
	}
	if e.Action.Deed().Has(addsNoAccess) {
		return false
	}
	return e.survivesNewEpoch() && !e.Action.Deed().Has(Restricts|Rescues) && !e.onlyTightens()
}
