package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func boundBy(subject string) fsm.TrustAuthority {
	p := provider("sso")
	p.Authority.Provider.SubjectClaim, p.Authority.Provider.IdentityClaim = subject, "sub"
	return p
}

// reinstalled has the account web, and web~2, which was created after web had been deleted.
func reinstalled(t *testing.T) (s *stage, first, second caller) {
	s = clusterAtLevel2(t)
	s.must(boundBy("uid"))
	first, second = s.login(s.opening("1", "web", "a")), s.login(s.opening("2", "web", "b"))
	s.turnsDown(boundBy("sub"), fsm.CodeExists, "choose another name")
	if s.m.State().CheckBindByNameLevel().Code != fsm.CodeUnsupported {
		t.Error("level 2 admits the change")
	}
	s.raiseTo(3)
	return s, first, second
}

func TestAProviderChangesToBindingByName(t *testing.T) {
	s, first, second := reinstalled(t)
	s.login(s.opening("db", "cache", "c")) // its subject is another account's name
	otherIssuer, otherNames := boundBy("sub"), boundBy("name")
	otherIssuer.Authority.Provider.Issuer, otherNames.Authority.Provider.IdentityClaim = "https://other.example", "name"
	for _, refused := range []fsm.TrustAuthority{otherIssuer, otherNames, boundBy("oid")} {
		s.expect(fsm.CodeExists, refused)
	}
	s.must(fsm.RequireApproval{Rule: fsm.Approval{Operation: "grant", Quorum: 1, Groups: []string{fsm.CustodiansGroup}}})
	s.approved(boundBy("sub"), custodian("bo"))
	if s.valid(first) || s.valid(second) {
		t.Error("a session outlasts the change")
	}
	web, db := s.login(s.opening("web", "web", "d")), s.login(s.opening("db", "db", "e"))
	if web.id != first.id || db.who() != "sso/db" {
		t.Errorf("they log in as %s and %s", web.who(), db.who())
	}
	if who, err := s.m.State().Foreign().Resolve("sso/web"); who != "sso/web" || err != nil {
		t.Errorf("the name means %s: %v", who, err)
	}
	s.expect(fsm.CodeExists, boundBy("uid"))
}

func TestAddressesAreNotBoundByName(t *testing.T) {
	s, _, _ := reinstalled(t)
	people := provider("people")
	s.must(people)
	people = provider("people")
	people.Authority.Provider.SubjectClaim = "email"
	s.expect(fsm.CodeExists, people)
	s.must(fsm.DistrustAuthority{Name: "sso"})
	s.expect(fsm.CodeExists, boundBy("sub"))
}

func TestBindingByNameLiftsNoDeny(t *testing.T) {
	s, _, _ := reinstalled(t)
	s.must(fsm.DenyForeign{Authority: "sso", Identity: "web~2"})
	s.turnsDown(boundBy("sub"), fsm.CodeConflict, "sso/web~2 is denied")
	s.must(fsm.DenyForeign{Authority: "sso", Identity: "web"})
	s.must(boundBy("sub"))
	s.expect(fsm.CodeDenied, s.opening("web", "web", "c"))

	s, _, _ = reinstalled(t)
	s.must(granting(forbid("sso/web~2", "sign", "*")))
	s.turnsDown(boundBy("sub"), fsm.CodeConflict, "applies to sso/web~2")

	s, first, second := reinstalled(t)
	s.must(fsm.ChangeGroup{Name: "banned", Add: []fsm.Member{{Who: second.who()}}})
	s.must(granting(forbid("@banned", "sign", "*")))
	s.turnsDown(boundBy("sub"), fsm.CodeConflict, "applies to sso/web~2")
	s.must(fsm.ChangeGroup{Name: "banned", Add: []fsm.Member{{Who: first.who()}}})
	s.must(boundBy("sub"))
}

func TestFirstHolder(t *testing.T) {
	for who, want := range map[fsm.Who]fsm.Who{"sso/a~12": "sso/a", "sso/a~b": "sso/a~b", "sso/a~": "sso/a~", "sso/a": "sso/a"} {
		if first, later := who.FirstHolder(); first != want || later != (who != want) {
			t.Errorf("%s: %s, %t", who, first, later)
		}
	}
}

func TestASessionIsRenewedWithinItsLimit(t *testing.T) {
	s := clusterAtLevel2(t)
	renewable := func(limit time.Duration) fsm.TrustAuthority {
		p := provider("sso")
		p.Authority.Provider.RenewableFor = limit
		return p
	}
	s.turnsDown(renewable(2*time.Hour), fsm.CodeUnsupported, "feature level 3")
	s.raiseTo(3)
	s.turnsDown(renewable(time.Hour), fsm.CodeInvalid, "longer than")
	s.turnsDown(renewable(fsm.MaxSessionRenewal+1), fsm.CodeInvalid, "31 days")
	if _, events := s.apply(renewable(2 * time.Hour)); len(events) == 0 || !strings.Contains(events[0].Detail, "renewable_for=2h") {
		t.Errorf("the log says %v", events)
	}
	pod, idle := s.login(s.opening("1", "web", "a")), s.login(s.opening("1", "web", "b"))
	limit := s.recorded(pod.shown.Serial).NotBefore.Add(2 * time.Hour)
	s.by(pod, fsm.CodeDenied, fsm.RenewToken{ID: idle.shown.Serial})
	for range 2 {
		s.clock = s.clock.Add(40 * time.Minute)
		s.by(pod, fsm.CodeOK, fsm.RenewToken{ID: pod.shown.Serial})
		if end := s.recorded(pod.shown.Serial).End(); end != min(s.m.State().Time().Add(time.Hour), limit) {
			t.Errorf("at %s, the session expires at %s; its limit is %s", s.clock, end, limit)
		}
	}
	s.by(s.hire(fsm.RoleAdministrator, "root", "a9"), fsm.CodeDenied, fsm.RenewToken{ID: idle.shown.Serial})
	if s.login(s.opening("1", "web", "c")); s.m.State().CertificateRecord(idle.shown.Serial) != nil {
		t.Error("a session that was not renewed still counts against the limit")
	}
}
