package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func provider(name string) fsm.TrustAuthority {
	return fsm.TrustAuthority{Authority: fsm.ForeignAuthority{
		Name: name, MaxLife: time.Hour, Provider: &fsm.Provider{Issuer: "https://id.example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "email"},
	}}
}

func (s *stage) opening(subject, name, secret string) fsm.OpenSession {
	return fsm.OpenSession{
		Provider: "sso", Subject: subject, Name: name, Key: fingerprint(secret), Session: fsm.Session{Vouched: s.m.State().Foreign().Authority("sso").Since, Groups: []string{"pay"}},
	}
}

func (s *stage) login(open fsm.OpenSession) caller {
	s.t.Helper()
	s.must(open)
	session := s.recorded(open.Serial())
	return caller{id: fsm.ActorOf(clusterID, session.Role, session.Name), shown: session.Credential}
}

func (s *stage) valid(c caller) bool { return s.recorded(c.shown.Serial).RevokedAt == 0 }

// TestALaterPersonOfTheSameNameIsAnother, and the same person stays who he is under another name.
func TestALaterPersonOfTheSameNameIsAnother(t *testing.T) {
	s := cluster(t, true)
	s.must(provider("sso"))
	first, later, renamed := s.login(s.opening("1", "kim@example.com", "a")), s.login(s.opening("2", "kim@example.com", "b")), s.login(s.opening("1", "kim.lee@example.com", "c"))
	if first.who() != "sso/kim@example.com" || later.who() != "sso/kim@example.com~2" || renamed.id != first.id {
		t.Errorf("%s, %s, %s", first.who(), later.who(), renamed.who())
	}
	s.expect(fsm.CodeInvalid, s.opening("3", "kim@example.com~2", "d"))
	s.expect(fsm.CodeInvalid, s.opening("", "kim", "d"))
	s.expect(fsm.CodeExists, s.opening("2", "kim@example.com", "a"))
	s.must(s.opening("1", "kim@example.com", "a")) // a repetition

	other := provider("sso")
	other.Authority.Provider.Issuer = "https://other.example"
	s.expect(fsm.CodeExists, other)
	s.must(fsm.DistrustAuthority{Name: "sso"})
	s.expect(fsm.CodeExists, provider("sso"))
	for _, spoil := range []func(*fsm.ForeignAuthority){
		func(a *fsm.ForeignAuthority) { a.MaxLife = 25 * time.Hour }, func(a *fsm.ForeignAuthority) { a.Provider.Audience = "" }, func(a *fsm.ForeignAuthority) { a.Match = "cn:{x}" },
		func(a *fsm.ForeignAuthority) { a.Name = "administrator" }, func(a *fsm.ForeignAuthority) { a.Provider.Require = []fsm.Label{{Name: "hd", Value: "\n"}} },
	} {
		bad := provider("new")
		spoil(&bad.Authority)
		s.expect(fsm.CodeInvalid, bad)
	}
}

func TestSessionsEndWithTheirIdentity(t *testing.T) {
	changed := provider("sso")
	changed.Authority.Provider.Require = []fsm.Label{{Name: "hd", Value: "example.com"}}
	for _, end := range []fsm.Command{fsm.DenyForeign{Authority: "sso", Identity: "kim"}, fsm.DistrustAuthority{Name: "sso"}, changed} {
		s := cluster(t, true)
		s.must(provider("sso"))
		kim, next := s.login(s.opening("1", "kim", "a")), s.opening("1", "kim", "b")
		if r := s.must(end); r.Barrier == 0 || s.valid(kim) {
			t.Errorf("%T: barrier %d, valid %t", end, r.Barrier, s.valid(kim))
		}
		if r, _ := s.apply(next); r.Code == fsm.CodeOK {
			t.Errorf("%T: a login that was verified before it comes after it", end)
		}
	}
	s := cluster(t, true)
	s.must(provider("sso"))
	old := s.login(s.opening("1", "kim", "a"))
	s.clock = s.clock.Add(2 * time.Hour)
	if s.login(s.opening("1", "kim", "b")); s.m.State().CertificateRecord(old.shown.Serial) != nil {
		t.Error("a session that has expired is kept")
	}
}

func (s *stage) code(c caller, want fsm.Code, right bool) {
	s.t.Helper()
	code := fsm.VerifyFactor{Enrolled: s.m.State().Factors().Of(c.id).Index}
	if right {
		code.Step = uint64(s.clock.Sub(0) / fsm.FactorStep)
	}
	s.by(c, want, code)
}

// TestResetsLeaveRoomForOtherRequests: asking for a reset takes no right, and a provider has as many identities as its users like.
func TestResetsLeaveRoomForOtherRequests(t *testing.T) {
	b := newBoard(t)
	for n := range 32 {
		c := b.hire(fsm.RoleUser, fmt.Sprint("pod", n), fmt.Sprint("c", n))
		b.by(c, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
		for i := range fsm.MaxOpenRequests {
			b.applyEntry(fsm.Entry{Command: fsm.ResetFactor{Who: c.who(), Reason: fmt.Sprint(i)}, Actor: c.id, Credential: c.shown, RequestID: b.requestID()})
		}
	}
	b.by(b.olga, fsm.CodeNeedsApproval, destroyK)
	b.by(b.olga, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
	reset := fsm.ResetFactor{Who: b.olga.who(), Reason: "lost"}
	b.by(b.olga, fsm.CodeLimit, reset)
	b.asks(reset) // an administrator, for her
}

func TestSecondFactor(t *testing.T) {
	s := afterBackup(t).stage
	ada, twin, enrol := s.holder("a1"), s.hire(fsm.RoleAdministrator, "alice", "a2"), fsm.EnrolFactor{Sealed: []byte("sealed")}
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name = "careful"
	s.must(fsm.CreateClass{Class: class})
	s.must(fsm.SetKeyClass{Name: "k", Class: "careful"})
	class.MFA = true
	s.must(fsm.UpdateClass{Class: class})
	change := func(text string) fsm.Command { return fsm.UpdateKey{Name: "k", Description: &text} }
	s.by(ada, fsm.CodeDenied, change("one"))
	s.by(custodian("bo"), fsm.CodeDenied, enrol)
	s.by(ada, fsm.CodeInvalid, fsm.EnrolFactor{})
	s.by(ada, fsm.CodeConflict, fsm.VerifyFactor{Step: 1})
	s.by(ada, fsm.CodeOK, enrol)
	s.by(ada, fsm.CodeConflict, fsm.VerifyFactor{Enrolled: s.index, Step: 1 << 40})
	s.code(ada, fsm.CodeOK, true)
	s.code(twin, fsm.CodeDenied, true) // the same code again
	s.by(twin, fsm.CodeExists, enrol)
	s.by(twin, fsm.CodeDenied, change("one"))
	s.by(ada, fsm.CodeOK, change("one"))
	s.clock = s.clock.Add(fsm.FactorLife)
	s.by(ada, fsm.CodeDenied, change("two"))
	s.expect(fsm.CodeDenied, fsm.RecordCertificate{Certificate: certificate(fsm.RoleAdministrator, "ghost", "c1", s.clock)})
	for _, gives := range []fsm.Command{
		provider("his"), granting(allow("administrator/alice", "sign", "k")), fsm.CreateJoinToken{ID: uuid("t"), Node: "n9", Hash: digest("t"), ExpiresAt: s.clock.Add(time.Hour)},
	} {
		s.by(ada, fsm.CodeDenied, gives)
	}

	for range 5 {
		s.code(twin, fsm.CodeOK, false)
	}
	s.code(ada, fsm.CodeDenied, true)
	s.clock = s.clock.Add(15 * time.Minute)
	s.code(ada, fsm.CodeOK, true)

	s.expect(fsm.CodeNotFound, fsm.ResetFactor{Who: "bob"})
	s.approved(fsm.ResetFactor{Who: ada.who(), Reason: "lost"}, custodian("bo"))
	s.by(ada, fsm.CodeDenied, change("two"))
	s.by(ada, fsm.CodeOK, enrol)
}

// TestAProvidersFactorCountsForMinutes, whatever the node says.
func TestAProvidersFactorCountsForMinutes(t *testing.T) {
	s := cluster(t, true)
	s.must(provider("sso"))
	open := s.opening("1", "kim", "a")
	open.Session.FactorUntil = s.clock.Add(time.Hour)
	kim := s.login(open)
	if until := s.m.State().Factors().Until(kim.id, kim.shown); until != s.clock.Add(fsm.FactorLife) {
		t.Errorf("until %s", until)
	}
}

// TestADenialMeetsWhoIsMeant, by whatever name the provider or a login has shown him.
func TestADenialMeetsWhoIsMeant(t *testing.T) {
	for _, name := range []string{"kim@example.com", "Kim@Example.com", "sso/kim@example.com"} {
		s := cluster(t, true)
		s.must(provider("sso"))
		s.login(s.opening("renamed", "lee@example.com", "a"))
		meant := []caller{s.login(s.opening("first", "kim@example.com", "b")), s.login(s.opening("second", "kim@example.com", "c")), s.login(s.opening("renamed", "kim@example.com", "d"))}
		other := s.login(s.opening("other", "joe@example.com", "e"))
		s.must(fsm.DenyForeign{Authority: "sso", Identity: name})
		if slices.ContainsFunc(meant, s.valid) || !s.valid(other) {
			t.Errorf("%s: %v", name, s.m.State().Foreign().Authority("sso").Denied)
		}
		s.must(fsm.DenyForeign{Authority: "sso", Identity: "joseph@example.com"})
		s.expect(fsm.CodeDenied, s.opening("other", "joseph@example.com", "f"))
	}
}

// TestARestoreKeepsWhoIsWho: else the denied one logs in first, and gets the other's name.
func TestARestoreKeepsWhoIsWho(t *testing.T) {
	l := afterBackup(t)
	l.must(provider("sso"))
	l.restored.must(provider("sso"))
	l.order(l.opening("1", "zoe", "a"))
	l.order(l.opening("2", "zoe", "b"))
	if taken := l.order(l.opening("2", "zoe", "c")); len(taken) != 0 {
		t.Errorf("every login is kept for a restore: %v", taken)
	}
	l.order(fsm.DenyForeign{Authority: "sso", Identity: "zoe~2"})
	l.restored.expect(fsm.CodeDenied, l.restored.opening("2", "zoe", "d"))
	if zoe := l.restored.login(l.restored.opening("1", "zoe", "e")); zoe.who() != "sso/zoe" || l.restored.m.State().CertificateRecord(l.opening("1", "zoe", "a").Serial()) != nil {
		t.Errorf("she is %s, or her session is back", zoe.who())
	}
}

func TestANameIsResolvedToOnePerson(t *testing.T) {
	s := cluster(t, true)
	s.must(provider("sso"))
	for i, login := range [][2]string{{"first", "kim@x"}, {"second", "kim@x"}, {"renamed", "old@x"}, {"renamed", "new@x"}} {
		s.login(s.opening(login[0], login[1], string(rune('a'+i))))
	}
	for name, want := range map[fsm.Who]fsm.Who{
		"sso/kim@x": "", "sso/kim@x~1": "sso/kim@x", "sso/kim@x~2": "sso/kim@x~2", "sso/New@X": "sso/old@x", "sso/old@x": "sso/old@x", "sso/Later@x": "sso/later@x", "@sso/Web": "@sso/Web", "bob": "bob",
	} {
		if got, err := s.m.State().Foreign().Resolve(name); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%s is %s, %v", name, got, err)
		}
	}
}

func TestDenialsOutlastTheirProvidersRemoval(t *testing.T) {
	s, again := cluster(t, true), provider("sso")
	again.Returning = true
	for _, c := range []fsm.Command{provider("sso"), fsm.DenyForeign{Authority: "sso", Identity: "kim"}, fsm.DistrustAuthority{Name: "sso"}, again} {
		s.must(c)
	}
	s.expect(fsm.CodeDenied, s.opening("1", "kim", "a"))
}

func TestADenyOfANewAddressIsNotMissed(t *testing.T) {
	s := cluster(t, true)
	s.must(provider("sso"))
	s.login(s.opening("1", "old@x", "a"))
	s.must(fsm.ChangeGroup{Name: "banned", Add: []fsm.Member{{Who: "sso/newer@x"}}})
	s.must(granting(forbid("sso/new@x", "sign", "*"), forbid("@banned", "sign", "*")))
	s.expect(fsm.CodeDenied, s.opening("1", "new@x", "b"))
	s.expect(fsm.CodeDenied, s.opening("1", "newer@x", "b"))
	s.must(s.opening("2", "new@x", "b")) // it names her

	s.must(fsm.DenyForeign{Authority: "sso", Identity: "old@x"})
	s.by(s.hire(fsm.RoleUser, "officer", "b1"), fsm.CodeDenied, fsm.DenyForeign{Authority: "sso", Identity: "old@x", Undo: true})
}

func securityKey(id string) fsm.AddSecurityKey {
	return fsm.AddSecurityKey{Key: fsm.SecurityKey{ID: []byte(id), Public: []byte("cose"), Name: id, Domain: "example.com", Host: "n1.example.com"}}
}

// TestSecurityKeys: an answer counts once, and only who has shown a second factor adds another.
func TestSecurityKeys(t *testing.T) {
	s := afterBackup(t).stage
	ada, thief := s.holder("a1"), s.hire(fsm.RoleAdministrator, "alice", "a2")
	touch := func(c caller, want fsm.Code, added uint64, count uint32) {
		t.Helper()
		s.clock = s.clock.Add(time.Second)
		s.by(c, want, fsm.VerifySecurityKey{Added: added, Challenge: s.clock, Count: count})
	}
	touch(ada, fsm.CodeConflict, 1, 0)
	s.by(thief, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("his")}) // and he waits with its first code
	planted := s.index
	s.by(custodian("bo"), fsm.CodeDenied, securityKey("k"))
	s.by(ada, fsm.CodeInvalid, securityKey(""))
	s.by(ada, fsm.CodeInvalid, fsm.AddSecurityKey{Key: fsm.SecurityKey{ID: []byte("k"), Public: []byte("cose")}})
	s.by(ada, fsm.CodeOK, securityKey("first"))
	first := s.index
	s.by(thief, fsm.CodeConflict, fsm.VerifyFactor{Enrolled: planted, Step: 1})
	s.by(thief, fsm.CodeConflict, fsm.VerifyFactor{Step: 1})
	s.by(ada, fsm.CodeDenied, provider("hers"))

	touch(ada, fsm.CodeOK, first, 7)
	s.by(ada, fsm.CodeDenied, fsm.VerifySecurityKey{Added: first, Challenge: s.clock, Count: 8})
	s.by(ada, fsm.CodeConflict, fsm.VerifySecurityKey{Added: first, Challenge: s.clock.Add(time.Hour), Count: 8})
	s.by(ada, fsm.CodeLimit, fsm.VerifySecurityKey{Added: first, Challenge: s.clock.Add(time.Millisecond), Count: 8})
	touch(ada, fsm.CodeDenied, first, 7) // a copy of the key
	s.by(thief, fsm.CodeDenied, securityKey("his"))
	s.by(thief, fsm.CodeDenied, fsm.EnrolFactor{Sealed: []byte("his")})
	s.by(ada, fsm.CodeOK, provider("hers"))
	s.by(ada, fsm.CodeExists, securityKey("first"))

	reset := fsm.ResetFactor{Who: ada.who(), Reason: "lost"}
	asked := s.asks(reset)
	s.by(ada, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("hers")})
	s.code(thief, fsm.CodeDenied, true)
	s.code(ada, fsm.CodeOK, true)
	for _, id := range "2345678" {
		s.by(ada, fsm.CodeOK, securityKey(string(id)))
	}
	s.by(ada, fsm.CodeLimit, securityKey("9"))
	touch(ada, fsm.CodeOK, first, 8)
	if f := s.m.State().Factors().Of(ada.id); len(f.Shown) != 1 || f.KeyAt([]byte("2")) != 1 {
		t.Errorf("she has %+v", f)
	}
	s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), asked, true))
	s.must(reset) // what was added since has not outdated the request
	touch(ada, fsm.CodeConflict, first, 9)
}

func TestAFirstSecurityKeyOutdatesNoReset(t *testing.T) {
	s := afterBackup(t).stage
	thief, reset := s.holder("a1"), fsm.ResetFactor{Who: "administrator/alice", Reason: "stolen"}
	s.by(thief, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
	s.code(thief, fsm.CodeOK, true)
	s.by(custodian("bo"), fsm.CodeOK, s.verdict(custodian("bo"), s.asks(reset), true))
	s.by(thief, fsm.CodeOK, securityKey("his"))
	s.must(reset)
}

// TestAThiefWhoIsShutOutKeepsNoPlaces, not even those of sessions that he has ended himself. Until then they count.
func TestAThiefWhoIsShutOutKeepsNoPlaces(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	changed, returning := provider("sso"), provider("sso")
	changed.Authority.MaxLife, returning.Returning = 2*time.Hour, true
	for name, orders := range map[string][]fsm.Command{
		"denied":   {fsm.DenyForeign{Authority: "sso", Identity: "kim"}, fsm.DenyForeign{Authority: "sso", Identity: "kim", Undo: true}},
		"changed":  {changed},
		"removed":  {fsm.DistrustAuthority{Name: "sso"}, returning},
		"reported": {importing("k", "ed25519", keyPair("stolen")), theftOf("k", 0)},
	} {
		s := cluster(t, true)
		s.must(provider("sso"))
		for n := range 512 {
			open := s.opening("1", "kim", fmt.Sprint(n))
			open.Session.Signer = fsm.Fingerprint(digest("stolen"))
			thief := s.login(open)
			s.by(thief, fsm.CodeOK, fsm.RevokeToken{ID: thief.shown.Serial})
		}
		s.turnsDown(s.opening("1", "kim", "honest"), fsm.CodeLimit, "provider deny")
		for _, order := range orders {
			s.must(order)
		}
		if r, _ := s.apply(s.opening("1", "kim", "honest")); r.Code != fsm.CodeOK {
			t.Errorf("%s: %s", name, r.Message)
		}
	}
}

// TestAThiefWhoIsShutOutKeepsNoRequests. They would take everybody's room, and the rightful holder might execute one.
func TestAThiefWhoIsShutOutKeepsNoRequests(t *testing.T) {
	for name, test := range map[string]struct {
		orders   []fsm.Command
		leeStays bool
	}{
		"denied":   {[]fsm.Command{fsm.DenyForeign{Authority: "sso", Identity: "kim"}}, true},
		"removed":  {[]fsm.Command{fsm.DistrustAuthority{Name: "sso"}}, false},
		"reported": {[]fsm.Command{importing("theirs", "ed25519", keyPair("stolen")), theftOf("theirs", 0)}, true},
	} {
		s := cluster(t, true)
		s.must(provider("sso"))
		requests := map[string]string{}
		for who, key := range map[string]string{"kim": "stolen", "lee": "other"} {
			open := s.opening(who, who, who)
			open.Session.Signer = fsm.Fingerprint(digest(key))
			c := s.login(open)
			s.by(c, fsm.CodeOK, fsm.EnrolFactor{Sealed: []byte("sealed")})
			s.by(c, fsm.CodeNeedsApproval, fsm.ResetFactor{Who: c.who(), Reason: "lost"})
			all := s.m.State().Approvals().Requests()
			requests[who] = all[len(all)-1].ID()
		}
		for _, order := range test.orders {
			s.must(order)
		}
		as := s.m.State().Approvals()
		if kim, lee := as.Request(requests["kim"]).Open(s.clock), as.Request(requests["lee"]).Open(s.clock); kim || lee != test.leeStays {
			t.Errorf("%s: kim's is open: %t, lee's: %t", name, kim, lee)
		}
	}
}
