package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
)

func allow(who fsm.Who, actions string, scope fsm.Scope) fsm.Rule {
	r, _ := fsm.Rule{Who: who, Actions: strings.Split(actions, ","), Scope: scope}.Normal()
	return r
}

func forbid(who fsm.Who, actions string, scope fsm.Scope) fsm.Rule {
	r := allow(who, actions, scope)
	r.Deny = true
	return r
}

func granting(rules ...fsm.Rule) (c fsm.ChangeGrants) {
	for _, r := range rules {
		c.Add = append(c.Add, fsm.Grant{Rule: r})
	}
	return c
}

func removing(rules ...fsm.Rule) fsm.ChangeGrants { return fsm.ChangeGrants{Remove: rules} }

func TestARuleHasOneForm(t *testing.T) {
	r, err := fsm.Rule{
		Who: "user/bob", Actions: []string{"decrypt", "encrypt-public", "key.decrypt"}, Scope: "pay/*", Factor: true, From: []string{"10.2.0.0/16", "10.1.0.0/16"},
		Hours: "mon-fri 08:00-18:00", Context: []fsm.Label{{Name: "tenant", Value: "7"}},
	}.Normal()
	if err == nil {
		t.Errorf("the public form has no context: %s", r)
	}
	r, err = fsm.Rule{
		Who: "user/bob", Actions: []string{"encrypt", "decrypt", "key.decrypt"}, Scope: "pay/*", Factor: true, From: []string{"10.2.0.0/16", "10.1.0.0/16"},
		Hours: "mon-fri 08:00-18:00", Context: []fsm.Label{{Name: "tenant", Value: "7"}},
	}.Normal()
	if want := "grant bob key.decrypt,key.encrypt pay --factor --from 10.1.0.0/16 --from 10.2.0.0/16 --hours 'mon-fri 08:00-18:00' --context 'tenant=7'"; err != nil || r.String() != want || !r.Conditional() {
		t.Errorf("%s, %v", r, err)
	}
	sign := []string{"sign"}
	for _, bad := range []fsm.Rule{
		{Who: "b b", Actions: sign, Scope: "pay"}, {Who: "@administrator/x", Actions: sign, Scope: "pay"}, {Who: "bob", Actions: sign, Scope: "pay*"}, {Who: "bob", Scope: "pay"},
		{Who: "bob", Actions: []string{"fly"}, Scope: "pay"}, {Who: "bob", Actions: []string{"certificate.issue"}, Scope: "*"}, {Who: "bob", Actions: []string{"cluster.seal"}, Scope: "pay"},
		{Who: "bob", Actions: sign, Scope: "pay", Hours: "always"}, {Who: "bob", Actions: sign, Scope: "pay", From: strings.Split("a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q", ",")},
		{Who: "bob", Actions: []string{"decrypt"}, Scope: "pay", Context: []fsm.Label{{Value: "x"}}}, {Who: "bob", Actions: sign, Scope: "pay", From: []string{"\x1b"}},
	} {
		if _, err := bad.Normal(); err == nil {
			t.Errorf("accepted: %s", bad)
		}
	}
}

func TestScopes(t *testing.T) {
	for _, c := range []struct {
		a, b               fsm.Scope
		contains, overlaps bool
	}{
		{"pay", "pay", true, true}, {"pay", "pay/eu", true, true}, {"pay", "payments", false, false}, {"pay/eu", "pay", false, true}, {"*", "class:low", true, true},
		{"pay", "*", false, true}, {"pay", "class:low", false, true}, {"class:low", "class:lower", false, false},
	} {
		if c.a.Contains(c.b) != c.contains || c.a.Overlaps(c.b) != c.overlaps {
			t.Errorf("%+v", c)
		}
	}
}

func TestHours(t *testing.T) {
	for text, times := range map[string]map[string]bool{
		"mon-fri 08:00-18:00":     {"Mon 08:00": true, "Fri 17:59": true, "Fri 18:00": false, "Mon 07:59": false, "Sat 12:00": false},
		"fri 22:00-06:00":         {"Fri 22:00": true, "Sat 05:59": true, "Sat 22:00": false, "Fri 05:00": false, "Sat 06:00": false},
		"sat-mon,wed 00:00-24:00": {"Sun 23:59": true, "Mon 00:00": true, "Tue 12:00": false, "Wed 12:00": true},
	} {
		h, err := fsm.ParseHours(text)
		for at, want := range times {
			day := strings.Index("SunMonTueWedThuFriSat", at[:3]) / 3 // the first of March 2026 is a Sunday
			local, _ := time.Parse("2006-01-02 15:04", "2026-03-01"+at[3:])
			if err != nil || h.Has(local.AddDate(0, 0, day)) != want {
				t.Errorf("%s at %s: want %t (%v)", text, at, want, err)
			}
		}
	}
}

// FuzzRule: whatever is accepted is normal, and the same when it is read again.
func FuzzRule(f *testing.F) {
	f.Add("user/bob", "sign,operator", "pay/*", "mon-fri 08:00-18:00 Europe/Berlin")
	f.Add("@corp/a/b", "key.get", "class:low", "25:00-1")
	f.Add("foreign/corp/x", "user", "*", "")
	f.Fuzz(func(t *testing.T, who, actions, scope, hours string) {
		r, err := fsm.Rule{Who: fsm.Who(who), Actions: strings.Split(actions, ","), Scope: fsm.Scope(scope), Hours: hours}.Normal()
		if err != nil {
			return
		}
		if again, err := r.Normal(); err != nil || again.ID() != r.ID() {
			t.Errorf("%s is %s then: %v", r, again, err)
		}
		if !r.Who.IsGroup() && fsm.WhoOf(r.Who.Actor(clusterID)) != r.Who {
			t.Errorf("%s is another as an actor", r.Who)
		}
	})
}

func TestChangeGrants(t *testing.T) {
	s := afterBackup(t).stage
	bob, signs := s.hire(fsm.RoleUser, "bob", "b1"), allow("bob", "sign", "pay")
	if r := s.must(granting(signs)); r.Barrier != 0 {
		t.Error("a grant waits for no node")
	}
	for code, all := range map[fsm.Code][]fsm.ChangeGrants{
		fsm.CodeExists: {granting(signs), granting(allow("bob", "mac", "a"), allow("bob", "mac", "a"))},
		fsm.CodeNotFound: {
			granting(allow("later", "sign", "pay")), granting(allow("@none", "sign", "pay")), granting(allow("corp/bob", "sign", "pay")),
			removing(allow("bob", "mac", "pay")), removing(signs, signs),
		},
		fsm.CodeInvalid: {
			{}, granting(fsm.Rule{Who: "bob", Actions: []string{"sign"}, Scope: "pay"}), granting(allow("custodian/bo", "sign", "pay")), granting(allow("bob", "sign", "conclave")),
			{Add: []fsm.Grant{{Rule: allow("bob", "mac", "a"), ReviewAfter: time.Second}}}, {Add: []fsm.Grant{{Rule: allow("bob", "mac", "a"), Owner: "no body"}}}, granting(fsm.Rule{Who: "bob"}), granting(allow("bob", "sign", "class:none")),
		},
	} {
		for _, c := range all {
			s.expect(code, c)
		}
	}
	no := forbid("bob", "sign", "pay/eu")
	if s.must(granting(no)).Barrier == 0 || s.must(removing(signs)).Barrier == 0 {
		t.Error("narrowing is a restriction")
	}
	s.by(bob, fsm.CodeDenied, removing(no))
	access := s.m.State().Access()
	if changes := access.Changes(); len(changes) != 3 || !changes[2].Removed || changes[2].Number != 3 || len(access.Of("bob")) != 1 || len(slices.Collect(access.GrantsAfter(no.ID()))) != 0 {
		t.Errorf("the history has %d changes, bob %v", len(changes), access.Of("bob"))
	}
	if on := access.On("pay/eu"); len(on) != 1 || on[0].ID() != no.ID() || len(access.On("pay")) != 0 {
		t.Errorf("on pay/eu are %v, on pay %v", on, access.On("pay"))
	}
}

// TestTheLastAdministratorGoverns: no deny takes away what he needs to remove it.
func TestTheLastAdministratorGoverns(t *testing.T) {
	s := afterBackup(t).stage
	lead := s.hire(fsm.RoleUser, "lead", "b1")
	s.expect(fsm.CodeDenied, granting(forbid("administrator/alice", "administrator", "*")))
	s.by(lead, fsm.CodeDenied, granting(forbid("administrator/alice", "sign", "pay")))
	s.must(fsm.ChangeGroup{Name: "all", Add: []fsm.Member{{Who: "administrator/alice"}}})
	everything, his := forbid("@all", "administrator", "*"), forbid("@all", "sign", "pay")
	s.must(granting(everything))
	s.by(lead, fsm.CodeOK, granting(his))
	access := s.m.State().Access()
	for d := range fsm.Deeds() {
		if denied := access.Grant(everything.ID()).Covers(d, fsm.RoleAdministrator); denied != (d.Grantable() && !d.Has(fsm.Governs)) {
			t.Errorf("%s is denied: %t", d.Action, denied)
		}
	}
	if !fsm.DeedOf(removing()).Has(fsm.Governs) || access.Grant(his.ID()).Covers(fsm.OpSign.Deed(), fsm.RoleAdministrator) || !slices.Equal(access.GroupsOf("administrator/alice"), []fsm.Who{"@all"}) {
		t.Error("an administrator is kept from governing, or bound by a team's deny")
	}
}

func TestRolesAreBundles(t *testing.T) {
	for action, want := range map[fsm.Action]string{
		fsm.OpSign: "administrator user", fsm.ReadKey: "administrator security-officer operator auditor user", fsm.ActionDestroy: "administrator security-officer",
		"key.rotate": "administrator security-officer operator", fsm.ReadLog: "administrator security-officer auditor", "certificate.issue": "",
	} {
		var has []string
		for _, role := range fsm.Roles() {
			if role.Has(action.Deed()) {
				has = append(has, string(role))
			}
		}
		if got := strings.Join(has, " "); got != want {
			t.Errorf("%s: %s, want %s", action, got, want)
		}
	}
}

func TestGroups(t *testing.T) {
	s := afterBackup(t).stage
	bob := s.hire(fsm.RoleUser, "bob", "b1")
	add := func(name string, members ...fsm.Member) fsm.ChangeGroup {
		return fsm.ChangeGroup{Name: name, Add: members}
	}
	s.must(add("team", bob.member(), fsm.Member{Who: "custodian/bo"}))
	s.expect(fsm.CodeExists, add("team", bob.member()))
	for _, c := range []fsm.ChangeGroup{add("custodians", bob.member()), add("team"), add("a b", bob.member()), add("team", fsm.Member{Who: "@team"}), add("team", fsm.Member{Who: "a b"})} {
		s.expect(fsm.CodeInvalid, c)
	}
	for _, c := range []fsm.ChangeGroup{
		add("team", fsm.Member{Who: "later"}), add("team", fsm.Member{Who: "custodian/later"}), add("team", fsm.Member{Who: "bob", Origin: "ff"}), {Name: "team", Remove: []fsm.Who{"eve"}},
	} {
		s.expect(fsm.CodeNotFound, c)
	}
	s.must(granting(allow("@team", "sign", "pay")))
	s.must(fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{"bob", "custodian/bo"}})
	if s.m.State().Access().Group("team") == nil {
		t.Error("the name is free again, and a grant names it")
	}
}

// TestARestoreGivesNoRightBack, and none anew: of grants, groups and rules only what narrows is applied again.
func TestARestoreGivesNoRightBack(t *testing.T) {
	l := afterBackup(t)
	old, team, banned := allow("bob", "sign", "pay"), allow("@team", "mac", "pay"), forbid("@team", "sign", "pay")
	for _, s := range []*stage{l.stage, l.restored} {
		s.hire(fsm.RoleUser, "bob", "b1")
		s.hire(fsm.RoleUser, "eve", "b2")
		s.must(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "bob"}}})
		s.must(granting(old, team, banned))
	}
	l.hire(fsm.RoleUser, "late", "b3")
	change := granting(allow("eve", "sign", "pay"), forbid("late", "sign", "pay"))
	change.Remove = []fsm.Rule{old}
	l.order(change)
	l.order(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "eve"}}, Remove: []fsm.Who{"bob"}})
	l.order(fsm.ChangeGroup{Name: "watched", Add: []fsm.Member{{Who: "eve"}}})
	l.order(granting(forbid("@watched", "mac", "*")))
	l.order(removing(banned))
	l.order(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 2}})
	var got []string
	access := l.restored.m.State().Access()
	for _, g := range access.Grants() {
		got = append(got, g.String())
	}
	slices.Sort(got)
	want := []string{"deny @team key.sign pay", "deny @watched key.mac '*'", "deny bob key.sign pay", "deny eve key.sign pay",
		"deny late key.sign pay", "grant @team key.mac pay"}
	if !slices.Equal(got, want) || len(access.Group("team").Members) != 0 || len(access.Group("watched").Members) != 1 || l.restored.m.State().Approvals().Rule("destroy").Quorum != 2 {
		t.Errorf("%q, team %v", got, access.Group("team"))
	}
}

func (s *stage) review(c caller, want fsm.Code, revoke bool, rules ...fsm.Rule) []fsm.Event {
	s.t.Helper()
	d, id := fsm.DecideReview{Revoke: revoke}, s.requestID()
	for _, r := range rules {
		d.Grants = append(d.Grants, r.ID())
	}
	d.Signature = c.signed(warrant.ReviewMessage(string(id), revoke, d.Grants))
	if on := s.m.State().Concerned(d); len(on.Scopes) != len(rules) {
		s.t.Errorf("it concerns %v", on.Scopes)
	}
	r, events := s.applyEntry(fsm.Entry{Command: d, Actor: c.id, Credential: c.shown, RequestID: id})
	if r.Code != want {
		s.t.Fatalf("%s %s, want %s", r.Code, r.Message, want)
	}
	return events
}

func TestReview(t *testing.T) {
	s := afterBackup(t).stage
	bob, ada := s.hire(fsm.RoleUser, "bob", "b1"), s.holder("a1")
	s.must(fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "bob"}}})
	his, teams, no, other := allow("bob", "sign", "pay"), allow("@team", "mac", "pay/eu"), forbid("bob", "mac", "pay/us"), allow("bob", "sign", "shop")
	s.must(granting(his, teams, no, other))
	s.expect(fsm.CodeNotFound, fsm.StartReview{Scope: "none", Within: time.Hour})
	s.expect(fsm.CodeInvalid, fsm.StartReview{Scope: "pay"})
	s.must(fsm.StartReview{Scope: "pay", Within: time.Hour})
	grant := func(r fsm.Rule) *fsm.Grant { return s.m.State().Access().Grant(r.ID()) }
	if !grant(his).InReview || grant(no).InReview || grant(other).InReview || grant(his).ReviewBy != s.clock.Add(time.Hour) {
		t.Errorf("%+v", grant(his))
	}
	s.review(bob, fsm.CodeDenied, false, his)
	s.review(bob, fsm.CodeDenied, false, teams)
	s.review(caller{ada.id, ada.shown, bob.key}, fsm.CodeDenied, false, his)
	s.review(ada, fsm.CodeInvalid, true, no)
	s.review(ada, fsm.CodeInvalid, true)
	s.review(ada, fsm.CodeNotFound, true, allow("bob", "mac", "none"))
	if told := s.review(ada, fsm.CodeOK, false, his); !strings.Contains(told[0].Detail, " signature=") || grant(his).InReview || grant(his).ReviewedBy != ada.id {
		t.Errorf("%+v", told)
	}
	if s.review(bob, fsm.CodeOK, true, teams); grant(teams) != nil {
		t.Error("it is revoked, and in force")
	}
}

// TestNobodyElseGetsRoundAnAdministratorsDeny: by another class, by leaving a group, or by having made it first.
func TestNobodyElseGetsRoundAnAdministratorsDeny(t *testing.T) {
	s := afterBackup(t).stage
	lead, first := s.hire(fsm.RoleUser, "lead", "b1"), forbid("lead", "mac", "k")
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name = "twin"
	s.must(fsm.CreateClass{Class: class})
	s.must(fsm.ChangeGroup{Name: "banned", Add: []fsm.Member{{Who: "lead"}}})
	s.by(lead, fsm.CodeOK, granting(first))
	s.must(granting(first, forbid("lead", "sign", "class:standard"), forbid("@banned", "sign", "*")))
	if on := s.m.State().Concerned(fsm.SetKeyClass{Name: "k", Class: "twin"}); !slices.Equal(on.Governed, []fsm.Scope{"class:standard"}) {
		t.Errorf("the move gets away from denies on %v", on.Governed)
	}
	for _, c := range []fsm.Command{
		removing(first), fsm.SetKeyClass{Name: "k", Class: "twin"}, fsm.ChangeGroup{Name: "banned", Remove: []fsm.Who{"lead"}}, fsm.ChangeGroup{Name: "banned", Add: []fsm.Member{{Who: "administrator/alice"}}},
	} {
		s.by(lead, fsm.CodeDenied, c)
		s.must(c)
	}
}

func TestNoTokenGetsIntoTheLog(t *testing.T) {
	secret, _ := warrant.NewSecret()
	r, _ := afterBackup(t).apply(ofK(fsm.ActionSuspend, 0, "leaked: "+warrant.FormatToken(strings.Repeat("a", 32), secret, false)))
	if r.Code != fsm.CodeInvalid || strings.Contains(r.Message, secret) {
		t.Errorf("%+v", r)
	}
}

// TestARestoreMissesNobody: who got the label, the owner or the group after the backup is stopped there, too.
func TestARestoreMissesNobody(t *testing.T) {
	shop := fsm.Label{Name: "team", Value: "shop"}
	label, lockdown := fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{shop}}, fsm.StartLockdown{Selector: fsm.Selector{Label: shop}, Reason: "theft"}
	for _, orders := range [][]fsm.Command{
		{label, lockdown},
		{fsm.CreateKey{ID: fsm.KeyID(uuid("n")), Name: "n", Algorithm: "ed25519", Labels: []fsm.Label{shop}, Material: material(1)}, lockdown, label},
	} {
		l := afterBackup(t)
		for _, c := range orders {
			l.order(c)
		}
		if l.signs(1) || l.restored.signs(1) {
			t.Errorf("%T first: it signs %t, and after the restore %t", orders[0], l.signs(1), l.restored.signs(1))
		}
	}
	l := afterBackup(t)
	for _, s := range []*stage{l.stage, l.restored} {
		s.hire(fsm.RoleUser, "bob", "b1")
		s.must(fsm.ChangeGroup{Name: "ext", Add: []fsm.Member{{Who: "administrator/alice"}}})
		s.must(granting(allow("@ext", "verify", "docs")))
	}
	l.order(fsm.ChangeGroup{Name: "ext", Add: []fsm.Member{{Who: "bob"}}})
	l.order(removing(allow("@ext", "verify", "docs")))
	l.order(fsm.ChangeGroup{Name: "ext", Remove: []fsm.Who{"administrator/alice"}})
	l.order(granting(forbid("@ext", "sign", "k")))
	if l.restored.m.State().Access().Grant(forbid("bob", "sign", "k").ID()) == nil {
		t.Error("bob is not denied")
	}
	r := l.restored
	r.must(granting(allow("@ext", "verify", "docs")))
	r.m.TakeAgain(r.index+1, fsm.Entry{Command: fsm.ChangeGroup{Name: "ext", Add: []fsm.Member{{Who: "eve"}}}, Actor: "spiffe://demo/user/officer", Time: r.clock}, r.clock)
	if r.m.Publish(); r.m.State().Access().Grant(forbid("eve", "sign", "k").ID()).By != alice {
		t.Error("an administrator's deny has become an officer's")
	}
}

func TestWhoStandsAbove(t *testing.T) {
	for _, c := range []struct {
		deny, grant fsm.Scope
		yields      bool
	}{{"shop", "*", true}, {"shop/a", "shop", true}, {"shop", "class:ca", true}, {"class:ca", "*", true}, {"shop", "shop", false}, {"shop", "shop/a", false}, {"class:ca", "shop", false}, {"*", "class:ca", false}} {
		deny := fsm.Grant{Rule: forbid("bob", "destroy", c.deny)}
		if deny.Yields(fsm.ActionDestroy.Deed(), &fsm.Grant{Rule: allow("bob", "destroy", c.grant)}) != c.yields {
			t.Errorf("%+v", c)
		}
	}
}
