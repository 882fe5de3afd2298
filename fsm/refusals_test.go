package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// A second approver stands beside olga, in a group that the rule names.
func TestAQuorumNeedsDifferentPeopleWithValidCertificates(t *testing.T) {
	for name, c := range map[string]struct {
		name, key string
		wait      time.Duration
		want      fsm.Code
	}{
		"another person":               {"pia", "key of c1", time.Hour, fsm.CodeOK},
		"an expired certificate":       {"pia", "key of c1", time.Hour + time.Millisecond, fsm.CodeNeedsApproval},
		"olga in another role":         {"olga", "key of c1", 0, fsm.CodeNeedsApproval},
		"olga's key with another name": {"pia", "key of b1", 0, fsm.CodeNeedsApproval},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBoard(t)
			issued := certificate(fsm.RoleAuditor, c.name, "c1", b.clock)
			issued.Key = fingerprint(c.key)
			issued.NotAfter = b.clock.Add(time.Hour)
			b.must(fsm.RecordCertificate{Certificate: issued})
			second := b.holder("c1")
			second.key = c.key
			b.approved(fsm.ChangeGroup{Name: "officers", Add: []fsm.Member{second.member()}}, b.omar, b.otto)

			b.approve(b.asks(destroyK), b.olga, second)
			b.clock = b.clock.Add(c.wait)
			b.expect(c.want, destroyK)
		})
	}
}

// Every replica verifies the stored approvals again, and does not rely on the checks that admitted them.
func TestAStoredApprovalIsVerifiedAgain(t *testing.T) {
	b := newBoard(t)
	id := b.asks(destroyK)
	approvals := b.m.State().Approvals()
	rule := fsm.Approval{Quorum: 1, Groups: []string{fsm.CustodiansGroup, "officers"}}
	withKeyOf := func(c, other caller) caller {
		c.key = other.key
		c.shown.Key = other.shown.Key
		return c
	}
	for name, c := range map[string]struct {
		by                 caller
		approves, eligible bool
	}{
		"an officer":                   {b.olga, true, true},
		"a custodian":                  {custodian("bo"), true, true},
		"the signature of a rejection": {b.olga, false, true},
		"the requester":                {b.holder("a1"), true, false},
		"another officer's key":        {withKeyOf(b.olga, b.omar), true, false},
		"another custodian's key":      {withKeyOf(custodian("bo"), custodian("cy")), true, false},
		"a key outside the roster":     {withKeyOf(custodian("bo"), b.olga), true, false},
		"a name in another cluster":    {caller{fsm.ActorOf("other", fsm.RoleUser, "olga"), b.olga.shown, b.olga.key}, true, false},
	} {
		r := *approvals.Request(id)
		r.Needs = []fsm.Approval{rule}
		r.Consents = []fsm.Consent{{By: c.by.id, Serial: c.by.shown.Serial, Signature: b.verdict(c.by, id, c.approves).Signature}}
		if got := approvals.MayDecide(&r, c.by.id, c.by.shown); got != c.eligible {
			t.Errorf("%s may decide: %t", name, got)
		}
		if got := approvals.Approved(&r); got != (c.eligible && c.approves) {
			t.Errorf("%s counts: %t", name, got)
		}
	}
}

func TestEachPossibleApproverIsListedOnce(t *testing.T) {
	f := newFinance(t, 2)
	rule := financeRule(2).Rule
	rule.Groups = append(rule.Groups, "more")
	token, _ := f.token(fsm.RoleUser)
	// A restore records members without checking them, so a group can name a token or a custodian who has left.
	f.replayed(fsm.ChangeGroup{Name: "more", Add: []fsm.Member{
		f.hire(fsm.RoleAuditor, "omar", "c1").member(), {Who: "erin", Origin: token},
		{Who: "custodian/gone"}, {Who: "custodian/bo"},
	}})
	got := f.m.State().Approvals().Approvers(rule, alice)
	slices.Sort(got)
	if want := []fsm.Who{"custodian/bo", "olga", "omar", f.kim.who(), f.lee.who()}; !slices.Equal(got, want) {
		t.Errorf("the approvers are %v, want %v", got, want)
	}
}

// replayed applies one of alice's commands as a restore does.
func (s *stage) replayed(c fsm.Command) {
	s.index++
	s.m.TakeAgain(s.index, fsm.Entry{Command: c, Actor: alice, Time: s.clock}, s.clock)
	s.m.Publish()
}

func TestARestoreLetsNoOtherGroupApprove(t *testing.T) {
	for group, quorum := range map[string]uint32{"officers": 3, fsm.CustodiansGroup: 2} {
		b := newBoard(t)
		b.replayed(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 3, Groups: []string{group}}})
		if rule := b.m.State().Approvals().Rule("destroy"); rule.Quota() != fmt.Sprint(quorum, " of @officers") {
			t.Errorf("after replaying 3 of @%s, the rule is %s", group, rule.Quota())
		}
	}
}

func TestARestoreReplaysEveryNarrowingPartOfACommand(t *testing.T) {
	l := afterBackup(t)
	kept := allow("bob", "sign", "kept")
	removed := []fsm.Rule{allow("bob", "sign", "a"), allow("bob", "sign", "b"), allow("bob", "sign", "c")}
	denies := []fsm.Rule{forbid("bob", "mac", "a"), forbid("bob", "mac", "b"), forbid("bob", "mac", "c")}
	for _, s := range []*stage{l.stage, l.restored} {
		s.hire(fsm.RoleUser, "bob", "b1")
		s.must(granting(append(removed, kept)...))
	}
	change := granting(denies...)
	change.Remove = removed
	l.order(change)
	for inForce, rules := range map[bool][]fsm.Rule{true: append(denies, kept), false: removed} {
		for _, rule := range rules {
			if got := l.restored.m.State().Access().Grant(rule.ID()) != nil; got != inForce {
				t.Errorf("%s is in force after the restore: %t", rule, got)
			}
		}
	}
}

func TestWhichGrantsAreValid(t *testing.T) {
	s := cluster(t, true)
	s.hire(fsm.RoleUser, "bob", "b1")
	for name, c := range map[string]struct {
		grant fsm.Grant
		want  fsm.Code
	}{
		"the longest review":    {fsm.Grant{Rule: allow("bob", "sign", "a"), ReviewAfter: fsm.MaxPeriod}, fsm.CodeOK},
		"a longer review":       {fsm.Grant{Rule: allow("bob", "sign", "b"), ReviewAfter: fsm.MaxPeriod + 1}, fsm.CodeInvalid},
		"a node":                {fsm.Grant{Rule: allow("node/n1", "sign", "a")}, fsm.CodeInvalid},
		"the custodians":        {fsm.Grant{Rule: allow("@custodians", "sign", "a")}, fsm.CodeInvalid},
		"a reach above a deny":  {fsm.Grant{Rule: forbid("bob", "sign", "c/d"), Reach: "c"}, fsm.CodeOK},
		"a reach beside a deny": {fsm.Grant{Rule: forbid("bob", "sign", "d"), Reach: "c"}, fsm.CodeInvalid},
		"a reach above a grant": {fsm.Grant{Rule: allow("bob", "sign", "c/d"), Reach: "c"}, fsm.CodeInvalid},
	} {
		change := fsm.ChangeGrants{Add: []fsm.Grant{c.grant}}
		if reach := c.grant.Reach; reach != "" && !slices.Contains(s.m.State().Concerned(change).Scopes, reach) {
			t.Errorf("%s needs no permission on %s", name, reach)
		}
		if r, _ := s.apply(change); r.Code != c.want {
			t.Errorf("%s: %s %s, want %s", name, r.Code, r.Message, c.want)
		}
	}
}

func TestOnlyAHigherAuthorTakesOverADeny(t *testing.T) {
	const administrator, lead = "a1", "b1"
	deny := forbid("lead", "sign", "pay/eu")
	for name, c := range map[string]struct {
		rule          fsm.Rule
		first, second string
		reach         fsm.Scope // of the second author
		want          fsm.Code
	}{
		"an administrator after a lead": {deny, lead, administrator, "", fsm.CodeOK},
		"a lead with a wider reach":     {deny, lead, lead, "pay", fsm.CodeOK},
		"a lead with the same reach":    {deny, lead, lead, "", fsm.CodeExists},
		"a lead after an administrator": {deny, administrator, lead, "pay", fsm.CodeExists},
		"an administrator again":        {deny, administrator, administrator, "", fsm.CodeExists},
		"a grant":                       {allow("lead", "sign", "pay/eu"), lead, administrator, "", fsm.CodeExists},
	} {
		t.Run(name, func(t *testing.T) {
			s := cluster(t, true)
			s.hire(fsm.RoleUser, "lead", lead)
			s.by(s.holder(c.first), fsm.CodeOK, granting(c.rule))
			s.by(s.holder(c.second), c.want, fsm.ChangeGrants{Add: []fsm.Grant{{Rule: c.rule, Reach: c.reach}}})
		})
	}
}

func TestTheLastFifthOfTheGrantsIsForAdministrators(t *testing.T) {
	const grantsTable = 15
	s := cluster(t, true)
	lead := s.hire(fsm.RoleUser, "lead", "b1")
	filler := fsm.Grant{Rule: allow("lead", "sign", "a")}
	var crowd []record
	for i := range fsm.MaxGrants*4/5 - 1 {
		filler.Scope = fsm.Scope(fmt.Sprint("k", i))
		crowd = append(crowd, record{grantsTable, canonicalCBOR(filler)})
	}
	s.add(crowd...)
	s.by(lead, fsm.CodeOK, granting(allow("lead", "sign", "a")))
	s.by(lead, fsm.CodeLimit, granting(allow("lead", "sign", "b")))
	s.must(granting(allow("lead", "sign", "b")))
}

func TestNoRuleIsTightenedWithoutRoomForItsBarrier(t *testing.T) {
	var crowd []record
	for i := range fsm.MaxBarriers {
		crowd = append(crowd, row(fsm.PendingBarrier{Index: uint64(1_000_000 + i), Subject: "cluster"}))
	}
	for want, s := range map[fsm.Code]*stage{fsm.CodeOK: amid(t), fsm.CodeLimit: amid(t, crowd...)} {
		s.expect(want, granting(forbid("administrator/alice", "sign", "pay")))
		s.expect(want, fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	}
}

func TestAChildTokenExpiresWithItsParent(t *testing.T) {
	for _, age := range []time.Duration{0, time.Millisecond, 59 * time.Minute} {
		s := clusterAtLevel2(t)
		parent, _ := s.token(fsm.RoleUser) // for an hour, which is also the TTL of a child
		end := s.recorded(parent).End()
		s.clock = s.clock.Add(age)
		child := s.recorded(s.exchange(parent, "child", fsm.CodeOK))
		if child.End() != end || child.NotAfter != end {
			t.Errorf("after %s: the child expires at %s and is renewable until %s, want %s", age, child.End(), child.NotAfter, end)
		}
	}
}

func TestAnExchangeNeedsAnAPITokenAndASecret(t *testing.T) {
	s := clusterAtLevel2(t)
	s.must(provider("sso"))
	parent, _ := s.token(fsm.RoleUser)
	s.by(s.holder(parent), fsm.CodeInvalid, fsm.ExchangeToken{})
	s.exchange(s.login(s.opening("1", "kim@example.com", "kim")).shown.Serial, "child", fsm.CodeDenied)
	s.exchange(parent, "child", fsm.CodeOK)
}

func TestARevokedChildIsKeptUntilEveryNodeKnows(t *testing.T) {
	s := clusterAtLevel2(t)
	parent, _ := s.token(fsm.RoleUser)
	child := s.exchange(parent, "child", fsm.CodeOK)
	revocation := s.must(fsm.RevokeToken{ID: child, Reason: "leaked"})
	s.clock = s.clock.Add(2 * time.Hour)
	parent, _ = s.token(fsm.RoleUser)
	s.exchange(parent, "second", fsm.CodeOK)
	if s.m.State().CertificateRecord(child) == nil {
		t.Error("the child was forgotten while its revocation was pending")
	}
	s.must(fsm.CompleteBarrier{Restriction: revocation.Barrier})
	s.exchange(parent, "third", fsm.CodeOK)
	if s.m.State().CertificateRecord(child) != nil {
		t.Error("the child is kept although its revocation is in force")
	}
}

func TestTheClustersLimitsOnChildTokens(t *testing.T) {
	end := opening.Add(time.Hour)
	for name, c := range map[string]struct {
		room  int
		token *fsm.Token
	}{
		"children of other tokens": {20_000, &fsm.Token{Parent: "other", Expires: end}},
		"certificates":             {fsm.MaxCertificates - 2, nil}, // beside alice's and the parent
	} {
		t.Run(name, func(t *testing.T) {
			s := clusterAtLevel2(t)
			parent, _ := s.token(fsm.RoleUser)
			var crowd []record
			for i := range c.room - 1 {
				credential := fsm.Credential{Serial: fmt.Sprintf("c%06x", i), NotAfter: end}
				crowd = append(crowd, row(fsm.Certificate{Credential: credential, Token: c.token}))
			}
			s.add(crowd...)
			s.exchange(parent, "the last", fsm.CodeOK)
			s.exchange(parent, "one too many", fsm.CodeLimit)
		})
	}
}

func TestAClassAddsItsApprovalsToTheClusters(t *testing.T) {
	approvals := newBoard(t).m.State().Approvals()
	for operation, want := range map[string]int{"destroy": 2, "export": 1} {
		class := &fsm.Class{Approvals: []fsm.Approval{{Operation: operation, Quorum: 1}}}
		if rules := approvals.For(fsm.ActionDestroy.Deed(), class); len(rules) != want {
			t.Errorf("in a class with a rule for %s, a destruction needs %v", operation, rules)
		}
	}
}
