package policy_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
)

func TestARenewalNeedsTheRightsOfItsOwner(t *testing.T) {
	c := newLive(t, fsm.FeatureLevel)
	c.CA("root", "root", 1000*24*time.Hour)
	c.CA("ca", "root", 100*24*time.Hour)
	c.Propose(fsm.SetRenewal{Key: "ca", Life: 100 * 24 * time.Hour})
	renewer := func(owner policy.Principal) (policy.Principal, error) {
		k, _ := c.state().Key("ca")
		k.Renewal = new(*k.Renewal)
		k.Renewal.Owner = owner.ID
		p, _, err := policy.AuthorizeRenewal(c.state(), &k, fsm.TimeOf(time.Now()))
		return p, err
	}
	onParent := rule("", "issue-ca", "root")
	onKey := rule("", "rotate,set-issuer,issue-ca", "ca")
	network := func(r *fsm.Rule) { r.From = []string{"10.0.0.0/8"} }
	type rules = []fsm.Rule
	for i, tc := range []struct {
		name  string
		rules rules
		lacks string
	}{
		{"all rights", rules{onParent, onKey}, ""},
		{"none on the parent", rules{onKey}, "issue-ca on root"},
		{"a grant for one network", rules{with(onParent, network), onKey}, "issue-ca on root"},
		{"a deny for one network", rules{onParent, onKey, denying(with(onParent, network))}, "issue-ca on root"},
		{"no rotate", rules{onParent, rule("", "set-issuer,issue-ca", "ca")}, "issue-ca on ca"},
		{"no set-issuer", rules{onParent, rule("", "rotate,issue-ca", "ca")}, "issue-ca on ca"},
		{"no issue-ca", rules{onParent, rule("", "rotate,set-issuer", "ca")}, "issue-ca on ca"},
	} {
		name := fmt.Sprint("owner", i)
		owner := c.Client(fsm.RoleUser, name)
		c.give(t, fsm.Who(name), tc.rules...)
		p, err := renewer(owner)
		if tc.lacks == "" && (err != nil || p.ID != owner.ID || p.Factors != policy.FactorCertificate) {
			t.Errorf("%s: the renewer is %+v: %v", tc.name, p, err)
		}
		if tc.lacks != "" && (err == nil || !strings.HasSuffix(err.Error(), tc.lacks)) {
			t.Errorf("%s: %v, want a lack of %s", tc.name, err, tc.lacks)
		}
	}

	app := c.token(fsm.RoleUser, warrant.Terms{})
	c.give(t, "app", onParent, onKey)
	if p, err := renewer(app); err != nil || !p.ByToken() {
		t.Errorf("with an API token, the renewer is %+v: %v", p, err)
	}
	c.Propose(fsm.ChangeKey{Name: "root", Action: fsm.ActionSuspend, Reason: "a drill"})
	if _, err := renewer(app); err == nil || !strings.Contains(err.Error(), "root cannot sign") {
		t.Errorf("under a suspended parent: %v", err)
	}
}
