package console_test

import (
	"context"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestALeadSeesThePreviewsAndUsesOfTheirFolder(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	lena := c.Issue(fsm.RoleUser, "lena", time.Hour, 0)
	till := as(c, c.Issue(fsm.RoleUser, "till", time.Hour, 0))
	grant := func(who fsm.Who, path fsm.Scope, actions ...string) {
		c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: who, Actions: actions, Scope: path}}}})
	}
	grant("lena", "pay", "operator", "security-officer")
	grant("till", fsm.Everything, "user")
	for _, name := range []string{"payroll/k", "pay/k"} {
		create(t, admin, name, "hmac-sha256")
		must(till.Mac(t.Context(), &vaultpb.MacRequest{Name: name, Data: []byte("m")}))
		must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: name}))
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for poll := time.Tick(20 * time.Millisecond); len(must(admin.ListUses(ctx, &vaultpb.ListUsesRequest{Key: "pay/k"})).GetItems()) == 0; {
		<-poll // records are listed once they are on the disk
	}
	v := loggedIn(t, c, lena)
	for _, preview := range []string{
		"change?name=pay/k&do=deactivate", "setting?name=pay/k&set=class&class=critical",
		"sign-off?name=pay/k&version=1", "incident?name=pay/k",
	} {
		v.get(preview).says("till", "!payroll")
	}
	v.get("usage").says("This page is for", "of a folder").get("key?name=pay/k").says("!Uses and refusals")

	grant("lena", "pay", string(fsm.ReadKeyUses))
	v.get("usage").says("1 use ", "till", "only the keys", "!payroll").get("key?name=pay/k").says("Uses and refusals", "1 use ")
	v.get("usage?key=payroll/k").says("This page is for").get("usage?key=payroll/none").says("This page is for")
	v.get("usage.csv").says("pay/k", "!payroll")
}
