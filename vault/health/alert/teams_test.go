package alert_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAnOfficerGetsTheAlertsOfTheirOwnKeys(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	now := time.Now()
	for _, name := range []fsm.KeyName{"shop/a", "shop/hidden", "shopping/b"} {
		createUsed(t, c, vault.NewKey{Name: name, Algorithm: hsm.AES256GCM, DeactivateAt: now.Add(20 * day), RotateEvery: day})
	}
	lead := c.Client(fsm.RoleUser, "lena")
	app := c.Client(fsm.RoleUser, "app")
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{
		{Rule: fsm.Rule{Who: "lena", Actions: []string{string(fsm.RoleOfficer)}, Scope: "shop"}},
		{Rule: fsm.Rule{Who: "lena", Deny: true, Actions: []string{string(fsm.ReadMisuse)}, Scope: "shop/hidden"}},
		{Rule: fsm.Rule{Who: "app", Actions: []string{string(fsm.RoleUser)}, Scope: "shop"}, ReviewAfter: day},
		{Rule: fsm.Rule{Who: "app", Actions: []string{string(fsm.RoleUser)}, Scope: "shopping"}, ReviewAfter: day},
	}})
	s := c.Node("n1").Replica.State()
	play(t, alert.Facts{Now: fsm.TimeOf(now.Add(2 * day)), State: s, Complete: true}, func(n *node) {
		n.after(same, time.Hour, "+keys-ending +reviews-overdue +rotations-overdue")
		raised := n.watch.Raised()
		shown := func(who policy.Principal) string {
			may := func(a fsm.Action) bool { return policy.Authorize(s, who, a, fsm.Resource{}) == nil }
			return fmt.Sprint(alert.ForCaller(s, who, alert.Merge(map[string][]alert.Alert{"n1": raised}, nil, may), raised))
		}
		for _, want := range []string{"1 key is deactivated", "UTC (shop/a)", "1 rotation is overdue (shop/a)", "1 grant is past"} {
			if !strings.Contains(shown(lead), want) {
				t.Errorf("the lead misses %q: %s", want, shown(lead))
			}
		}
		if !strings.Contains(shown(c.Admin), "(shop/a, shop/hidden, shopping/b)") || strings.Contains(shown(app), "overdue") {
			t.Errorf("the administrator sees %s, and an application %s", shown(c.Admin), shown(app))
		}
		if strings.Contains(fmt.Sprint(raised), "shop") {
			t.Errorf("receivers get the names of keys: %v", raised)
		}
	})
}

func officerOf(who fsm.Who, scope fsm.Scope) fsm.Grant {
	return fsm.Grant{Rule: fsm.Rule{Who: who, Actions: []string{string(fsm.RoleOfficer)}, Scope: scope}, ReviewAfter: day}
}

func TestAnOfficerIsNotWarnedOfTheReviewOfTheirOwnGrant(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	lena := c.Client(fsm.RoleUser, "lena")
	otto := c.Client(fsm.RoleUser, "otto")
	c.Propose(fsm.ChangeGroup{Name: "leads", Add: []fsm.Member{{Who: "lena", Origin: lena.Serial}}})
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{officerOf("@leads", "shop/eu"), officerOf("lena", "shop/us"), officerOf("otto", "shop")}})
	s := c.Node("n1").Replica.State()
	if got := alert.ForTeam(s, s.Time().Add(2*day), lena); len(got) != 0 {
		t.Errorf("lena can confirm nothing, and gets %v", got)
	}
	if got := fmt.Sprint(alert.ForTeam(s, s.Time().Add(2*day), otto)); !strings.Contains(got, "2 grants are past") {
		t.Errorf("otto can confirm lena's grants, and gets %s", got)
	}
}

func TestEachKindOfScopeFindsItsKeysOnceAndByDate(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	for i, name := range []fsm.KeyName{"b/x/1", "a/1", "ab/1", "b/2"} {
		createUsed(t, c, vault.NewKey{Name: name, Algorithm: hsm.AES256GCM, DeactivateAt: time.Now().Add(time.Duration(10+i) * day)})
	}
	for i, tc := range []struct{ scopes, keys string }{
		{"a", "a/1"},
		{"b/x ab/1 none", "b/x/1, ab/1"},
		{"a b b/x", "b/x/1, a/1, b/2"},
		{"class:standard a", "b/x/1, a/1, ab/1, b/2"},
		{"*", "b/x/1, a/1, ab/1, b/2"},
	} {
		lead := c.Client(fsm.RoleUser, fmt.Sprint("lead-", i))
		for scope := range strings.FieldsSeq(tc.scopes) {
			c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{officerOf(fsm.WhoOf(lead.ID), fsm.Scope(scope))}})
		}
		s := c.Node("n1").Replica.State()
		got := alert.ForTeam(s, s.Time(), lead)
		number := fmt.Sprint(len(strings.Fields(tc.keys)), " key")
		if len(got) != 1 || !strings.HasPrefix(got[0].What, number) || !strings.HasSuffix(got[0].What, "("+tc.keys+")") {
			t.Errorf("%s: %v", tc.scopes, got)
		}
	}
}
