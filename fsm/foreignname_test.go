package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

var issuedNames = []string{
	"Key Admins", "sean.o'brien@example.com", `CORP\signers`, "kim_gmail.com#EXT#@corp.example", "repo:acme/app:environment:prod%3Aeu",
	"Büro", "開発部", "مهندسون", `a "b" $c`, strings.Repeat("x", 255), strings.Repeat("é", 127),
}

func denyOf(who fsm.Who) fsm.ChangeGrants {
	return fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: who, Actions: []string{"key.sign"}, Scope: "web", Deny: true}}}}
}

// TestIssuedNamesNeedLevel2 wherever a command has a name. Level 1 refuses them with the code that it always gave.
func TestIssuedNamesNeedLevel2(t *testing.T) {
	for level, s := range levelStages(t) {
		s.must(fsm.CreateKey{Name: "k", ID: fsm.KeyID(uuid("k")), Algorithm: "aes-256-gcm", Material: material(1)})
		for i, name := range issuedNames {
			id, who := fmt.Sprint("n", i), fsm.Who("sso/"+name)
			users := []fsm.Label{{Name: fsm.UsersLabel, Value: string(who)}}
			member, owned := s.opening("m"+id, id, "m"+id), denyOf(fsm.Who("sso/"+id))
			member.Session.Groups, owned.Add[0].Owner = []string{name}, who
			for _, c := range []fsm.Command{
				s.opening(id, name, id), member, denyOf(who), denyOf("@" + who), owned,
				fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: who}}}, fsm.UpdateKey{Name: "k", SetLabels: users},
				fsm.CreateKey{Name: fsm.KeyName(id), ID: fsm.KeyID(uuid(id)), Algorithm: "aes-256-gcm", Material: material(1), Labels: users},
				fsm.DenyForeign{Authority: "sso", Identity: name},
			} {
				r, _ := s.apply(c)
				refused := r.Code == fsm.CodeInvalid && strings.Contains(r.Message, "needs feature level 2")
				if level == 1 && !refused || level == 2 && r.Code != fsm.CodeOK {
					t.Errorf("level %d, %T with %.30q: %v %s", level, c, name, r.Code, r.Message)
				}
			}
		}
	}
}

func TestDifferentNamesAreDifferentIdentities(t *testing.T) {
	s := levelStages(t)[2]
	for i, name := range []string{
		"a b", "a  b", "a_b", "a%20b", "a\u00a0b", "a:b", "a%3Ab", "\u00e9", "e\u0301", "Kim", "kim", "\u212Aim", "a~b", "a~",
		strings.Repeat("x", 254) + "1", strings.Repeat("x", 254) + "2",
	} {
		if who := s.login(s.opening(fmt.Sprint(i), name, fmt.Sprint(i))).who(); string(who) != "sso/"+name {
			t.Errorf("%q is %q", name, who)
		}
	}
	namesake := s.login(s.opening("later", strings.Repeat("x", 254)+"1", "later")).who()
	s.must(denyOf(fsm.Who(namesake)))
	for _, bad := range []string{"", " kim", "kim ", "kim\ufeff", "a\nb", "a\ufffdb", "kim~2", "kim~1", strings.Repeat("x", 256)} {
		s.expect(fsm.CodeInvalid, s.opening("bad", bad, "bad"))
	}
	crowded := s.opening("bad", "kim", "bad")
	for i := range fsm.MaxSessionGroups - 1 {
		crowded.Session.Groups = append(crowded.Session.Groups, fmt.Sprint(i, strings.Repeat("'", 100)))
	}
	s.expect(fsm.CodeInvalid, crowded) // its event would be too large
	s.expect(fsm.CodeInvalid, denyOf("administrator/a b"))
}

func TestADenialMatchesAnyCaseInAnyScript(t *testing.T) {
	for issued, typed := range map[string]string{
		"Jürgen Groß": "JÜRGEN GROẞ", "οδυσσευς": "ΟΔΥΣΣΕΥΣ", "İpek Işık": "ipek IŞIK", "Иван": "иВАН",
	} {
		s := levelStages(t)[2]
		session := s.login(s.opening("1", issued, "a"))
		s.must(denyOf(fsm.Who("@sso/" + typed)))
		denies := 0
		s.m.State().Access().DeniesAlike(fsm.Who("@sso/"+issued), func(found map[fsm.Scope][]*fsm.Grant) { denies += len(found) })
		s.must(fsm.DenyForeign{Authority: "sso", Identity: typed})
		if s.valid(session) || denies != 1 {
			t.Errorf("%s: session valid %t, %d denies reach the group", issued, s.valid(session), denies)
		}
		s.expect(fsm.CodeDenied, s.opening("1", issued, "b"))
		s.login(s.opening("2", issued+"a", "c"))
	}
}

func TestUnknownGroupsAreRefusedWhileADenyNamesOne(t *testing.T) {
	s := levelStages(t)[2]
	s.must(provider("other"))
	unknown := func(secret string) fsm.OpenSession {
		open := s.opening("1", "kim", secret)
		open.Session.Groups, open.Session.GroupsUnknown, open.Omitted = nil, true, 1
		return open
	}
	s.must(denyOf("@other/interns"))
	s.must(denyOf("sso/lee"))
	s.must(unknown("a"))
	s.must(denyOf("@sso/interns"))
	s.expect(fsm.CodeDenied, unknown("b"))
	if !s.m.State().Access().DeniesGroupOf("sso") {
		t.Error("the deny does not reach the open session")
	}
}

func TestUnknownGroupsAreAdmittedAndRememberedFromLevel5(t *testing.T) {
	for level, want := range map[uint32]fsm.Code{4: fsm.CodeDenied, 5: fsm.CodeOK} {
		s := newStage(t)
		first := s.init(true)
		first.FeatureLevel = level
		s.must(first)
		s.genesis(1, "alice")
		s.must(provider("sso"))
		login := func(secret string, unknown bool, want fsm.Code) (remembered bool) {
			open := s.opening("1", "kim", secret)
			open.Session.Groups = nil
			open.Session.GroupsUnknown = unknown
			s.expect(want, open)
			state := s.m.State()
			return state.Access().Identity(fsm.Who("sso/kim").Actor(state.ClusterID())).GroupsUnknown
		}
		if got := login("a", true, fsm.CodeOK); got != (level == 5) {
			t.Errorf("level %d: the identity has GroupsUnknown = %t", level, got)
		}
		s.must(denyOf("@sso/interns"))
		login("b", true, want)
		if login("c", false, fsm.CodeOK) {
			t.Errorf("level %d: the mark outlasts a login with the claim", level)
		}
	}
}

func TestProviderSettingsOfLevel2(t *testing.T) {
	for level, s := range levelStages(t) {
		fetched, fixed := provider("sso"), provider("sso")
		p := fetched.Authority.Provider
		p.Parties, p.TrustEmail, p.JWKSURL, p.ClientSecret = []string{"nightly"}, true, "https://keys.example", []byte("sealed")
		fixed.Authority.Provider.JWKS = []byte("{}")
		want := map[uint32]fsm.Code{1: fsm.CodeUnsupported, 2: fsm.CodeOK}[level]
		s.expect(want, fetched)
		s.expect(want, fixed)
		if p.JWKS = []byte("{}"); level == 2 {
			s.expect(fsm.CodeInvalid, fetched)
		}
	}
}

func TestUserinfoNeedsLevel3(t *testing.T) {
	asks := provider("sso")
	asks.Authority.Provider.Userinfo = true
	for _, s := range levelStages(t) {
		s.expect(fsm.CodeUnsupported, asks)
	}
	s := newStage(t)
	first := s.init(true)
	first.FeatureLevel = 3
	s.must(first)
	s.genesis(1, "alice")
	s.must(asks)
	if !s.m.State().Foreign().Authority("sso").Provider.Userinfo {
		t.Error("the setting is lost")
	}
}

func TestARuleQuotesItsName(t *testing.T) {
	if got, want := denyOf("@sso/O'Neil & Co").Add[0].String(), `deny '@sso/O'\''Neil & Co' key.sign web`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
