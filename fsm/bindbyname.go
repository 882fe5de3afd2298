package fsm

import (
	"slices"
	"strings"
)

// A provider binds by name if its subject claim is its identity claim. An account that is recreated under a name then gets that
// name's rights. A change to binding by name is the only allowed change of the subject claim, because after any other change the
// cluster could not tell which identity a new subject belongs to.

// CanBindByName reports whether next changes this provider to binding by name. The provider's users must keep their names. The names
// must not be email addresses, because addresses get reassigned to other people. The receiver may be nil.
func (a *ForeignAuthority) CanBindByName(next ForeignAuthority) bool {
	if a == nil || a.Provider == nil || next.Provider == nil {
		return false
	}
	was, p := a.Provider, next.Provider
	return p.Issuer == was.Issuer && p.IdentityClaim == was.IdentityClaim && p.IdentityClaim != "email" &&
		p.SubjectClaim == p.IdentityClaim && p.SubjectClaim != was.SubjectClaim
}

// AdmitsBindingByName returns a refusal if the feature level does not let a provider change to binding by name. Compare Admits.
func (s *State) AdmitsBindingByName() Result {
	return s.Requires(bindByNameLevel, "changing a provider to binding by name")
}

// FirstHolder returns NAME and true for a provider's identity NAME~N, whose name belonged to another subject first. For any other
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

// isSuperseded reports whether the account will log in as another identity once its provider binds by name.
func (a *ForeignAuthority) isSuperseded(user *Identity) bool {
	return user.Called != "" && user.ID.Name() != a.Name+"/"+user.Called
}

// checkBindByName refuses the change if it would let an account escape the provider's denial of its name, or a deny rule.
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

// denyAppliesTo reports whether a deny rule for w applies to a provider's identity, directly or through a group of the cluster.
func (w Who) denyAppliesTo(s *State, who Who) bool {
	if g := s.Access().Group(strings.TrimPrefix(string(w), "@")); w.IsGroup() && g != nil {
		return slices.ContainsFunc(g.Members, func(m Member) bool { return m.Who.Alike(who) })
	}
	return w.Alike(who)
}

// bindByName makes each name the subject of its first holder. No login reaches the later holders (NAME~N) afterwards. record is the
// identity that reserves the provider's own name.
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
		if a.isSuperseded(user) { // clearing Called makes the name refer to a single identity again
			retired := *user
			retired.Called = ""
			s.identities.Set(retired.ID, &retired)
		}
	}
}
