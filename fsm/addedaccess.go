package fsm

import "strings"

// AddsAccess reports whether an earlier event may have given access that this state still has. An administrative change counts unless
// it is known to give none, so a new command is listed by default.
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
	case "key.set-address-list": // the event of a tightening carries its command
		return len(e.Command) == 0
	case "key.set-rules":
		return !e.onlyTightens()
	case resetFactor:
		return true
	case "key.create", "key.rotate", ActionCreateObject, ActionRekeyObject: // only the cluster knows the new material
		return e.Fields().Has("users")
	case ActionActivate: // unless it is part of a creation
		k := s.KeyRecordByID(KeyID(e.SubjectID))
		return !k.lacks(e.Version) && e.Version > 0 && k.Versions[e.Version-1].CreatedAt != e.Time
	}
	if e.Action.Deed().Has(addsNoAccess) {
		return false
	}
	return e.survivesNewEpoch() && !e.Action.Deed().Has(Restricts|Rescues) && !e.onlyTightens()
}
