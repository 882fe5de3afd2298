package fsm

import (
	"slices"
	"strings"
)

// An identity provider's tokens carry a subject claim, which identifies the account, and an identity claim, which gives the name used in
// grants. The provider "binds by name" if the same claim is configured for both. An account that is deleted and recreated under the same
// name then gets that name's rights. A provider's subject claim may be changed only to bind by name. After any other change, the cluster
// could not tell which identity a new subject belongs to.

// CanBindByName reports whether replacing this provider's settings with next is a valid switch to identifying accounts by name. The issuer
// and the identity claim must stay the same, so that users keep their names. The names must not be email addresses, because addresses get
// reassigned to other people. The receiver may be nil.
func (a *ForeignAuthority) CanBindByName(next ForeignAuthority) bool {
	if a == nil || a.Provider == nil || next.Provider == nil {
		return false
	}
	was, p := a.Provider, next.Provider
	return p.Issuer == was.Issuer && p.IdentityClaim == was.IdentityClaim && p.IdentityClaim != "email" &&
		p.SubjectClaim == p.IdentityClaim && p.SubjectClaim != was.SubjectClaim
}

// CheckBindByNameLevel returns a refusal if the cluster's feature level is too low to switch an identity provider to identifying accounts
// by name. Admits makes the same kind of check for a whole command.
func (s *State) CheckBindByNameLevel() Result {
	return s.Requires(bindByNameLevel, "changing a provider to binding by name")
}

// FirstHolder returns the identity that first had w's name. When a provider's account logs in under a name that already belongs to another
// account, it gets the identity NAME~N, where N is a number. For such an identity, FirstHolder returns NAME and true. For any other
// identity it returns w and false.
func (w Who) FirstHolder() (first Who, later bool) {
	i := strings.LastIndexByte(string(w), '~')
	if i < 0 || i == len(w)-1 || w.Authority() == "" || strings.Trim(string(w[i+1:]), "0123456789") != "" {
		return w, false
	}
	return w[:i], true
}

// users lists the identities that have logged in through the provider.
func (a *ForeignAuthority) users(s *State) (all []*Identity) {
	for _, known := range s.identities.Values() {
		if known.ID.Role() == RoleForeign && strings.HasPrefix(known.ID.Name(), a.Name+"/") {
			all = append(all, known)
		}
	}
	return all
}

// isSuperseded reports whether the user's account would get a different identity if the provider identified accounts by name. That is the
// case if the name at the user's last login differs from the name of their identity.
func (a *ForeignAuthority) isSuperseded(user *Identity) bool {
	return user.Called != "" && user.ID.Name() != a.Name+"/"+user.Called
}

// checkBindByName checks that switching the provider to identifying accounts by name does not lift a denial. The switch gives some accounts
// a different identity. It is refused if the old identity is denied, by the provider's settings or by a deny rule, and the new identity is
// not.
func (a *ForeignAuthority) checkBindByName(s *State) error {
	for _, user := range a.users(s) {
		if !a.isSuperseded(user) {
			continue
		}
		who, next := WhoOf(user.ID), Who(a.Name+"/"+user.Called)
		_, denied := a.DeniesAlike(strings.TrimPrefix(user.ID.Name(), a.Name+"/"))
		if _, staysDenied := a.DeniesAlike(user.Called); denied && !staysDenied {
			return refuse(CodeConflict, "%s is denied, and would log in as %s: deny that name too, or undo the denial", who, next)
		}
		escapes := func(g *Grant) bool { return g.Deny && g.Who.denyAppliesTo(s, who) && !g.Who.denyAppliesTo(s, next) }
		if denies := s.Access().ids(escapes); len(denies) > 0 {
			return refuse(CodeConflict, "deny %s applies to %s, who would log in as %s: replace it with one for that name", denies[0], who, next)
		}
	}
	return nil
}

// denyAppliesTo reports whether a deny rule that names w covers the identity who. The rule covers it if w is that identity, or is a group
// defined in the cluster that contains the identity.
func (w Who) denyAppliesTo(s *State, who Who) bool {
	if g := s.Access().Group(strings.TrimPrefix(string(w), "@")); w.IsGroup() && g != nil {
		return slices.ContainsFunc(g.Members, func(m Member) bool { return m.Who.Alike(who) })
	}
	return w.Alike(who)
}

// bindByName switches a provider to identifying accounts by name. From now on, a login under a name gets the identity that first had that
// name. Identities of the form NAME~N, which were made for later accounts with the same name, can no longer log in. record is the identity
// record that reserves the provider's own name.
func (a *ForeignAuthority) bindByName(x *execution, record Identity) {
	s := x.state
	record.Issuer = a.issuer()
	s.identities.Set(record.ID, &record)
	for _, p := range s.people.Values() {
		if strings.HasPrefix(p.Subject, a.Name+"/") {
			s.people.Delete(p.Subject)
		}
	}
	for _, user := range a.users(s) {
		if _, later := WhoOf(user.ID).FirstHolder(); !later {
			key := subjectKey(a.Name, strings.TrimPrefix(user.ID.Name(), a.Name+"/"))
			s.people.Set(key, &person{key, user.ID})
		}
		// Forget the name that this account last logged in under (Called), so that the name refers to only one identity again.
		if a.isSuperseded(user) {
			retired := *user
			retired.Called = ""
			s.identities.Set(retired.ID, &retired)
		}
	}
}
