package policy_test

import (
	"fmt"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/policy"
)

// give adds rules for one identity, and returns their ids.
func (c live) give(t *testing.T, who fsm.Who, rules ...fsm.Rule) (ids []string) {
	t.Helper()
	for _, r := range rules {
		r.Who = who
		r, err := r.Normal()
		if err != nil {
			t.Fatal(err)
		}
		g := fsm.Grant{Rule: r}
		if r.Deny {
			g.Reach = fsm.Everything
		}
		c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{g}})
		ids = append(ids, r.ID())
	}
	return ids
}

// Such a grant still spares its holder the second factor, and the approvals that were given for it.
func TestAGrantIsNamedAlthoughAnApprovalIsMissing(t *testing.T) {
	c := newLive(t, 5)
	job := c.Client(fsm.RoleUser, "job")
	ids := c.give(t, "job", rule("", "sign-off", "pay"))
	c.Propose(fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: 1}})
	if got := policy.SignOffGrant(c.state(), job, &fsm.Key{Name: "pay/cards", Class: fsm.ClassStandard}); got != ids[0] {
		t.Errorf("the grant is %q, want %q", got, ids[0])
	}
}

func TestWhoMaySignOff(t *testing.T) {
	c := newLive(t, 5)
	k := &fsm.Key{Name: "pay/cards", Class: fsm.ClassStandard}
	signOff := rule("", "sign-off", "pay")
	destroy := rule("", "destroy", "pay")
	elsewhere := func(r *fsm.Rule) { r.From = []string{"10.0.0.0/8"} }
	type rules = []fsm.Rule
	for i, tc := range []struct {
		name    string
		rules   rules
		may     bool
		byGrant bool // the first rule is the grant that the command names
	}{
		{"no right", rules{rule("", "user", "pay")}, false, false},
		{"the right itself", rules{signOff}, true, true},
		{"the right to destroy", rules{destroy}, true, false},
		{"the right on another path", rules{rule("", "sign-off", "shop")}, false, false},
		{"the right to destroy, and a deny of sign-off", rules{destroy, denying(signOff)}, false, false},
		{"the right itself, and a deny of it", rules{signOff, denying(rule("", "sign-off", "pay/cards"))}, false, false},
		{"the right itself, and a deny of destroy", rules{signOff, denying(destroy)}, false, false},
		{"a grant whose condition is not met", rules{with(signOff, elsewhere), destroy}, true, false},
		{"an unmet condition on the key", rules{signOff, with(rule("", "sign-off", "pay/cards"), elsewhere)}, true, true},
		{"an unmet condition on its path", rules{rule("", "sign-off", "pay/cards"), with(signOff, elsewhere)}, true, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			name := fmt.Sprint("job", i)
			job := c.Client(fsm.RoleUser, name)
			ids := c.give(t, fsm.Who(name), tc.rules...)
			wantAnswer(t, c.state(), job, fsm.ActionSignOff, fsm.Resource{Key: k}, tc.may)
			wantAnswer(t, c.state(), job, fsm.ActionWithdrawSignOff, fsm.Resource{Key: k}, tc.may)
			// Only a grant that names it gives key.usage too, and the right to destroy does not stand in for that one.
			wantAnswer(t, c.state(), job, fsm.ReadKeyUses, fsm.Resource{Key: k}, false)
			var want string
			if tc.byGrant {
				want = ids[0]
			}
			if got := policy.SignOffGrant(c.state(), job, k); got != want {
				t.Errorf("the grant is %q, want %q", got, want)
			}
			if got := policy.SignOffGrant(c.state(), job, nil); got != "" {
				t.Errorf("the grant for an absent key is %q", got)
			}
		})
	}
}
