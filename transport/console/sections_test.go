package console_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestATabIsShownExactlyIfItsPageOpens(t *testing.T) {
	c := transporttest.Start(t, "n1")
	check := func(who string, v *visitor) {
		t.Helper()
		header, _, _ := strings.Cut(v.get("").body, "</header>")
		for page := range strings.FieldsSeq("keys wallets requests people grants calendar ceremonies log usage") {
			shown := strings.Contains(header, `href="/console/`+page+`"`)
			if status := v.get(page).last.StatusCode; shown != (status == http.StatusOK) {
				t.Errorf("%s: the page %s answers %d, and its tab is shown: %t", who, page, status, shown)
			}
		}
	}
	check("an administrator", loggedIn(t, c, c.AdminCertificate))
	check("an auditor", loggedIn(t, c, c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)))
	lena := loggedIn(t, c, c.Issue(fsm.RoleUser, "lena", time.Hour, 0))
	for _, grant := range []*vaultpb.Grant{
		{Who: "lena", Path: "pay", Actions: []string{"operator", "security-officer"}},
		{Who: "lena", Path: "pay", Actions: []string{string(fsm.ReadKeyUses)}},
		{Who: "lena", Path: "*", Actions: []string{string(fsm.ReadCertificates)}},
	} {
		allow(t, c, grant)
		check("a lead with "+grant.GetActions()[0], lena)
	}
	lena.get("people").says("eve", "!Events")
}
