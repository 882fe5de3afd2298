package policy_test

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

func rule(who fsm.Who, actions string, scope fsm.Scope) fsm.Rule {
	return fsm.Rule{Who: who, Actions: strings.Split(actions, ","), Scope: scope}
}

func with(r fsm.Rule, change func(*fsm.Rule)) fsm.Rule { change(&r); return r }

func denying(r fsm.Rule) fsm.Rule { r.Deny = true; return r }

func (s *stage) grant(rules ...fsm.Rule) {
	s.t.Helper()
	var c fsm.ChangeGrants
	for _, r := range rules {
		r, err := r.Normal()
		if err != nil {
			s.t.Fatal(err)
		}
		c.Add = append(c.Add, fsm.Grant{Rule: r, Reach: map[bool]fsm.Scope{true: fsm.Everything}[r.Deny]})
	}
	s.apply(requestID(), c)
}

// TestGrantsDecide: bob, who is in the group team, decrypts with pay/eu/cards of class standard, from 10.1.2.3, on a Monday at 07:30 UTC, for tenant 7.
func TestGrantsDecide(t *testing.T) {
	may := rule("bob", "decrypt", "pay")
	from := func(n string) func(*fsm.Rule) { return func(r *fsm.Rule) { r.From = []string{n} } }
	hours := func(h string) func(*fsm.Rule) { return func(r *fsm.Rule) { r.Hours = h } }
	tenant := func(v string) func(*fsm.Rule) {
		return func(r *fsm.Rule) { r.Context = []fsm.Label{{Name: "tenant", Value: v}} }
	}
	factor := func(r *fsm.Rule) { r.Factor = true }
	for allowed, cases := range map[bool][][]fsm.Rule{
		true: {
			{may}, {rule("bob", "decrypt", "pay/eu/cards")}, {rule("bob", "user", "*")}, {rule("@team", "decrypt", "class:standard")},
			{with(may, from("10.1.0.0/16"))}, {with(may, hours("mon 08:00-09:00 Europe/Berlin"))}, {with(may, tenant("7"))},
			{may, denying(rule("bob", "encrypt", "pay"))}, {may, denying(rule("bob", "decrypt", "pay/us"))}, {may, denying(with(may, from("10.2.0.0/16")))}, {may, denying(with(may, tenant("8")))},
		},
		false: {
			{rule("bob", "encrypt", "pay")}, {rule("bob", "decrypt", "pa")}, {rule("bob", "decrypt", "pay/eu/cards/old")}, {rule("eve", "decrypt", "pay")}, {rule("bob", "operator,auditor,security-officer", "*")},
			{rule("bob", "decrypt", "class:low")}, {with(may, from("10.2.0.0/16"))}, {with(may, hours("mon 08:00-09:00"))}, {with(may, tenant("8"))}, {with(may, factor)},
			{rule("bob", "decrypt", "pay/eu/cards"), denying(rule("@team", "user", "*"))}, {may, denying(rule("bob", "decrypt", "class:standard"))}, {may, denying(with(may, factor))},
			{may, denying(with(may, hours("sun 22:00-08:00")))}, {may, denying(with(may, from("no network")))},
		},
	} {
		for _, rules := range cases {
			s := newStage(t)
			bob := s.caller(fsm.RoleUser, "bob", "b1")
			s.caller(fsm.RoleUser, "eve", "b2")
			s.apply(requestID(), fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "bob"}}})
			s.grant(rules...)
			bob.Call = policy.Call{From: netip.MustParseAddr("10.1.2.3"), At: fsm.TimeOf(time.Date(2026, 1, 5, 7, 30, 0, 0, time.UTC))}
			on := fsm.Resource{Key: &fsm.Key{Name: "pay/eu/cards", Class: fsm.ClassStandard}, Context: map[string]string{"tenant": "7"}}
			conditional, err := policy.Decide(s.m.State(), bob, fsm.OpDecrypt, on)
			if (err == nil) != allowed || !allowed && !errors.Is(err, policy.ErrDenied) {
				t.Errorf("%v: %v", rules, err)
			}
			if allowed && !policy.Sieve(s.m.State(), bob, fsm.OpDecrypt)(on.Key) {
				t.Errorf("%v: the sieve drops the key", rules)
			}
			readable := policy.Readable(s.m.State(), bob)
			for _, k := range []*fsm.Key{on.Key, {Name: "pay/us/cards", Class: fsm.ClassLow}, {Name: "other", Class: fsm.ClassLow}, on.Key} {
				if want := policy.Authorize(s.m.State(), bob, fsm.ReadKey, fsm.Resource{Key: k}) == nil; readable(k) != want {
					t.Errorf("%v: a list shows %s: %t", rules, k.Name, !want)
				}
			}
			if last := rules[len(rules)-1]; allowed && conditional != last.Conditional() {
				t.Errorf("%v: the answer may be remembered: %t", rules, !conditional)
			}
		}
	}
}

// A list finds a caller's grants in one of two ways, depending on their number. Both must agree with the decision about a single key.
func TestAListShowsTheKeysThatMayBeRead(t *testing.T) {
	rules := []fsm.Rule{
		rule("bob", "sign", "pay"), rule("@team", "decrypt", "class:low"), rule("bob", "encrypt", "shop/one"),
		denying(rule("@team", "key.get", "pay/us")), denying(rule("bob", "user", "class:critical")),
	}
	for _, padding := range []int{0, 100} {
		s := newStage(t)
		bob := s.caller(fsm.RoleUser, "bob", "b1")
		s.apply(requestID(), fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: "bob"}}})
		s.grant(rules...)
		for i := range padding {
			s.grant(rule("bob", "sign", fsm.Scope(fmt.Sprint("other/", i))))
		}
		readable := policy.Readable(s.m.State(), bob)
		for _, c := range []struct {
			name  fsm.KeyName
			class string
			want  bool
		}{
			{"pay/eu/k", fsm.ClassStandard, true}, {"pay/us/k", fsm.ClassLow, false}, {"payments/k", fsm.ClassStandard, false},
			{"payments/k", fsm.ClassLow, true}, {"pay/eu/k", fsm.ClassCritical, false}, {"shop/one", fsm.ClassStandard, true},
			{"shop/two", fsm.ClassStandard, false},
		} {
			k := &fsm.Key{Name: c.name, Class: c.class}
			alone := policy.Authorize(s.m.State(), bob, fsm.ReadKey, fsm.Resource{Key: k}) == nil
			if readable(k) != c.want || alone != c.want {
				t.Errorf("with %d more grants, %+v: listed is %t, and readable by itself is %t", padding, c, readable(k), alone)
			}
		}
	}
}

// TestATeamGovernsItsOwnPath, and nothing beside it or above it.
func TestATeamGovernsItsOwnPath(t *testing.T) {
	s := newStage(t)
	lead := s.caller(fsm.RoleUser, "lead", "b1")
	s.grant(rule("lead", "administrator", "shop"), denying(rule("lead", "administrator", "shop/vault")))
	granting := func(scopes ...fsm.Scope) (c fsm.ChangeGrants) {
		for _, scope := range scopes {
			c.Add = append(c.Add, fsm.Grant{Rule: rule("lead", "key.sign", scope)})
		}
		return c
	}
	for allowed, commands := range map[bool][]fsm.Command{
		true: {fsm.CreateKey{Name: "shop/a"}, granting("shop/a", "shop/b"), fsm.StartReview{Scope: "shop/a"}},
		false: {
			fsm.CreateKey{Name: "shopping"}, fsm.CreateKey{Name: "shop/vault/a"}, granting("shop/a", "pay"), granting("*"), granting("class:low"), granting("shop"), granting(),
			fsm.ChangeGroup{Name: "team"}, fsm.CreateClass{}, fsm.RequireApproval{}, fsm.SealCluster{}, fsm.TrustAuthority{}, fsm.StartLockdown{Selector: fsm.Selector{Class: "low"}}, fsm.ReleaseKeys{All: true},
		},
	} {
		for _, c := range commands {
			if err := policy.Authorize(s.m.State(), lead, fsm.ActionOf(c), s.m.State().Concerned(c)); (err == nil) != allowed {
				t.Errorf("%T%+[1]v: %v", c, err)
			}
		}
	}
}

// BenchmarkDecision is one that is not remembered, among 10,000 grants: those of a thousand people, and all of one caller.
func BenchmarkDecision(b *testing.B) {
	for _, people := range []int{1000, 1} {
		s := newStage(b)
		var caller policy.Principal
		for i := range people {
			caller = s.caller(fsm.RoleUser, fmt.Sprint("user", i), fmt.Sprintf("%x", 256+i))
		}
		s.apply(requestID(), fsm.ChangeGroup{Name: "team", Add: []fsm.Member{{Who: fsm.WhoOf(caller.ID)}}})
		s.grant(rule("@team", "verify", "teams"))
		for first := 0; first < 10_000; first += 100 {
			var rules []fsm.Rule
			for i := first; i < first+100; i++ {
				rules = append(rules, rule(fsm.Who(fmt.Sprint("user", i%people)), "sign,verify", fsm.Scope(fmt.Sprint("teams/t", i))))
			}
			s.grant(rules...)
		}
		for name, key := range map[string]fsm.KeyName{"allowed": "teams/t9999/api", "refused": "teams/none/api"} {
			b.Run(fmt.Sprintf("people=%d/%s", people, name), func(b *testing.B) {
				state, on := s.m.State(), fsm.Resource{Key: &fsm.Key{Name: key, Class: fsm.ClassStandard}}
				for b.Loop() {
					if err := policy.Authorize(state, caller, fsm.OpSign, on); (err == nil) != (name == "allowed") {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// TestATeamTakesNothingFromAbove: its deny stops anybody's uses, and no officer of a wider path.
func TestATeamTakesNothingFromAbove(t *testing.T) {
	s := newStage(t)
	chief, peer := s.caller(fsm.RoleUser, "chief", "b1"), s.caller(fsm.RoleUser, "peer", "b2")
	s.grant(rule("chief", "administrator", "*"), rule("peer", "administrator", "shop"))
	s.apply(requestID(), fsm.ChangeGrants{Add: []fsm.Grant{{Rule: denying(rule("chief", "administrator", "shop"))}, {Rule: denying(rule("peer", "administrator", "shop"))}}})
	may := func(p policy.Principal, c fsm.Command) bool {
		return policy.Authorize(s.m.State(), p, fsm.ActionOf(c), s.m.State().Concerned(c)) == nil
	}
	suspend := fsm.ChangeKey{Name: "shop/a", Action: fsm.ActionSuspend}
	if !may(chief, suspend) || !may(chief, fsm.StartLockdown{Selector: fsm.Selector{Class: "low"}}) || may(peer, suspend) {
		t.Error("the chief is bound, or the peer is not")
	}
	if policy.Authorize(s.m.State(), chief, fsm.OpSign, fsm.Resource{Name: "shop/a"}) == nil {
		t.Error("he signs")
	}
	s.apply(requestID(), fsm.ChangeGrants{Add: []fsm.Grant{{Rule: denying(rule("chief", "administrator", "shop")), Reach: fsm.Everything}}})
	if may(chief, suspend) {
		t.Error("the deny of an equal does not bind him")
	}
}

// TestADateTakesTheRightToWhatItDoes.
func TestADateTakesTheRightToWhatItDoes(t *testing.T) {
	s := newStage(t)
	clerk := s.caller(fsm.RoleUser, "clerk", "b1")
	s.grant(rule("clerk", "update", "shop"))
	for c, allowed := range map[*fsm.UpdateKey]bool{{Description: new("words")}: true, {DeactivateAt: new(fsm.Time(1))}: false, {ActivateAt: new(fsm.Time(1))}: false, {RotateEvery: new(time.Hour)}: false} {
		c.Name = "shop/a"
		if err := policy.Authorize(s.m.State(), clerk, fsm.ActionOf(*c), s.m.State().Concerned(*c)); (err == nil) != allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestNoDetourGetsRoundADeny: by a class's period, by a move into a class, by a group, by an export, by a data key, by an authority or a template of one's own, by a lockdown, by a release of many keys, or by removing it.
func TestNoDetourGetsRoundADeny(t *testing.T) {
	mine := fsm.Class{Name: "mine", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: 30 * 24 * time.Hour}
	short, signs := mine, denying(rule("sam", "key.sign", "shop"))
	short.OriginatorPeriod = time.Hour
	for _, c := range []struct {
		deny    fsm.Rule
		command fsm.Command
	}{
		{denying(rule("sam", "revoke", "shop")), fsm.UpdateClass{Class: short}},
		{denying(rule("sam", "create", "class:mine")), fsm.SetKeyClass{Name: "shop/a", Class: "mine"}},
		{denying(rule("sam", "grant.change", "hr")), fsm.ChangeGroup{Name: "hr", Add: []fsm.Member{{Who: "sam"}}}},
		{denying(rule("sam", "import", "shop")), fsm.ImportVersion{Next: fsm.RotateKey{Name: "shop/a"}}},
		{denying(rule("sam", "import", "shop")), fsm.RotatePublicKey{Next: fsm.RotateKey{Name: "shop/a"}}},
		{denying(rule("sam", "security-officer", "shop")), fsm.UpdateClass{Class: mine}},
		{signs, fsm.ExportKey{Name: "shop/a"}},
		{with(denying(rule("sam", "decrypt", "shop")), func(r *fsm.Rule) { r.Context = []fsm.Label{{Name: "tenant", Value: "7"}} }), fsm.ExportKey{Name: "shop/a"}},
		{denying(rule("sam", "encrypt", "shop")), nil},
		{denying(rule("sam", "issue", "shop")), fsm.IssueCA{Issued: fsm.Issued{Key: "shop/a"}}},
		{with(denying(rule("sam", "issue", "shop")), func(r *fsm.Rule) { r.Context = []fsm.Label{{Name: "template", Value: "code"}} }), fsm.IssueCA{Issued: fsm.Issued{Key: "shop/a"}}},
		{with(denying(rule("sam", "issue", "shop")), func(r *fsm.Rule) { r.Context = []fsm.Label{{Name: "template", Value: "code"}} }), fsm.SetTemplate{Key: "shop/a"}},
		{denying(rule("sam", "suspend", "shop")), fsm.StartLockdown{Selector: fsm.Selector{Class: "mine"}}},
		{denying(rule("sam", "resume", "shop")), fsm.LiftLockdown{Selector: fsm.Selector{Class: "mine"}}},
		{denying(rule("sam", "release", "shop")), fsm.ReleaseKeys{All: true}},
		{denying(rule("sam", "release", "shop")), fsm.ReleaseKeys{Class: "mine"}},
		{denying(rule("sam", "release", "class:mine")), fsm.ReleaseKeys{Label: fsm.Label{Name: "team", Value: "shop"}}},
	} {
		s := newStage(t)
		sam := s.caller(fsm.RoleUser, "sam", "b1")
		s.apply(requestID(), fsm.CreateClass{Class: mine})
		s.apply(requestID(), fsm.ChangeGroup{Name: "hr", Add: []fsm.Member{{Who: "sam"}}})
		s.grant(rule("sam", "administrator", "*"), rule("@hr", "decrypt", "hr"))
		ask := func() error {
			if c.command == nil {
				return policy.Authorize(s.m.State(), sam, fsm.OpDataKey, fsm.Resource{Name: "shop/a"})
			}
			return policy.Authorize(s.m.State(), sam, fsm.ActionOf(c.command), s.m.State().Concerned(c.command))
		}
		before := ask()
		if s.grant(c.deny); before != nil || ask() == nil {
			t.Errorf("%s, %T: %v before, and %v after", c.deny, c.command, before, ask())
		}
	}
	s := newStage(t)
	sam, removal := s.caller(fsm.RoleUser, "sam", "b1"), fsm.ChangeGrants{Remove: []fsm.Rule{signs}}
	if s.grant(rule("sam", "administrator", "shop"), signs); policy.Authorize(s.m.State(), sam, fsm.ActionGrant, s.m.State().Concerned(removal)) == nil {
		t.Error("he removes a deny from above")
	}
	if policy.Authorize(s.m.State(), sam, fsm.ActionOf(fsm.SetKeyClass{}), fsm.Resource{Name: "shop/a", Governed: []fsm.Scope{fsm.Everything}}) == nil {
		t.Error("he moves a key from under a deny from above")
	}
}

// TestADenyOfImportsKeepsImportedKeysOutOfAClass, and no others.
func TestADenyOfImportsKeepsImportedKeysOutOfAClass(t *testing.T) {
	s := newStage(t)
	sam := s.caller(fsm.RoleUser, "sam", "b1")
	s.grant(rule("sam", "administrator", "shop"), denying(rule("sam", "import", "class:low")))
	for _, imported := range []bool{false, true} {
		on := fsm.Resource{Key: &fsm.Key{Name: "shop/a", Class: fsm.ClassStandard, Versions: []fsm.KeyVersion{{Imported: imported}}}, Into: "low"}
		if err := policy.Authorize(s.m.State(), sam, fsm.ActionOf(fsm.SetKeyClass{}), on); (err != nil) != imported {
			t.Errorf("imported=%t: %v", imported, err)
		}
	}
}

func TestTheSieveKeepsWhatALabelGives(t *testing.T) {
	s := newStage(t)
	bob := s.caller(fsm.RoleUser, "bob", "b1")
	s.grant(rule("bob", "sign", "pay"))
	kim := policy.Principal{ID: fsm.ActorOf(s.m.State().ClusterID(), fsm.RoleForeign, "sso/kim"), Groups: "web"}
	for users, want := range map[string][2]bool{"eve, bob": {true, false}, "sso/kim": {false, true}, "@sso/web": {false, true}, "eve,@other/web": {false, false}} {
		k := &fsm.Key{Name: "payments", Labels: []fsm.Label{{Name: fsm.UsersLabel, Value: users}}}
		if got := [2]bool{policy.Sieve(s.m.State(), bob, fsm.ReadKey)(k), policy.Sieve(s.m.State(), kim, fsm.ReadKey)(k)}; got != want {
			t.Errorf("users=%s: %v for bob and kim", users, got)
		}
	}
}
