package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestUnknownGroupsGetEveryDenyAndNoGrant(t *testing.T) {
	for _, level := range []uint32{2, fsm.ScopedDenyLevel} {
		c := newLive(t, level)
		n := c.Node("n1")
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("level %d: %v", level, err)
			}
		}
		encrypt := func(who policy.Principal, key fsm.KeyName) error {
			_, err := n.Crypto.Encrypt(t.Context(), who, key, vault.Plaintext{Bytes: []byte("row")})
			return err
		}
		job := c.login("job", fsm.Session{GroupsUnknown: true})
		inNoGroup := c.login("kim", fsm.Session{})
		for key, class := range map[fsm.KeyName]string{"org/denied": "", "org/low": fsm.ClassLow, "org/open": "", "theirs": ""} {
			asked := vault.NewKey{Name: key, Algorithm: "aes-256-gcm", Class: class}
			_, _, err := n.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), asked)
			must(err)
		}
		must(c.grantAs(t, c.Admin, rule("sso/job", "encrypt", "org"), rule("sso/kim", "encrypt", "org")))
		must(encrypt(job, "org/denied")) // the guard remembers this decision
		must(c.grantAs(t, c.Admin,
			rule("@sso/interns", "encrypt", "theirs"),
			denying(rule("@sso/interns", "encrypt", "org/denied")),
			denying(rule("@sso/guests", "encrypt", "class:low")),
			denying(rule("@sso/guests", "sign", "org/open")),
			denying(rule("@prod/interns", "encrypt", "org/open"))))
		must(encrypt(inNoGroup, "org/denied"))
		for key, want := range map[fsm.KeyName]bool{"org/denied": false, "org/low": false, "org/open": true, "theirs": false} {
			refusal := encrypt(job, key)
			for as, asker := range map[string]policy.Principal{"": job, "sso/job": c.Admin} {
				told, err := n.Access.Explain(t.Context(), asker, access.Query{Action: "encrypt", Path: string(key), As: as})
				must(err)
				explained := strings.Count(fmt.Sprint(refusal, told.Reasons), "no groups claim") == 2
				if (refusal == nil) != want || told.Allowed != want || (key == "org/denied" && !explained) {
					t.Errorf("level %d, %s: the use gives %v, and can-i as %q says %+v", level, key, refusal, as, told)
				}
			}
		}
		holders, _, err := n.Access.WhoCan(t.Context(), c.Admin, "encrypt", "org/denied")
		must(err)
		may := map[fsm.Who]string{}
		for _, h := range holders {
			may[h.Who] = h.May
		}
		if level >= fsm.ScopedDenyLevel && (may["sso/job"] != "no" || may["sso/kim"] != "yes") {
			t.Errorf("who-can says %v", may)
		}
	}
}
