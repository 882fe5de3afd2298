package programs

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/interop/rig"
)

// checkSwitch has a class replace the page's signing key, while hvac signs and PyJWT verifies with a copy that a timer refreshes
// about once a day. refresh is the page's command for that timer. Version 2 is the primary one at first.
//
// The control has the same timer, but keeps only the versions that Vault's API lists, which omits the published successor.
func checkSwitch(t *testing.T, c *rig.Cluster, refresh string) {
	const (
		control = `mkdir -p control; api "${sessions%%/api/*}/v1/shop/keys/sessions" >listed.json
			jq --slurpfile listed listed.json '.keys |= map(select($listed[0].data.keys[.kid | split(":")[1]]))' jwks.json >control/jwks.json`
		verify        = "/usr/bin/python3 verify.py <token"
		verifyControl = "(cd control; /usr/bin/python3 ../verify.py) <token"
	)
	await := func(what, script string) {
		t.Helper()
		rig.Eventually(t, what, func() error { _, err := c.Try(script); return err })
	}
	accepted := func(when, script string) {
		t.Helper()
		if got := c.Run(t, script); got != "ada\n" {
			t.Errorf("%s: %s prints %q", when, script, got)
		}
	}
	sign := `VAULT_ADDR=${sessions%%/api/*} VAULT_TOKEN=$(cat agent.token) /usr/bin/python3 <(cat with_hvac.py sign_jwt.py) | tail -1 >token`

	c.Run(t, "conclave class create sessions --rotate-every 6d --publish-before 2d; conclave key set-class shop/sessions sessions")
	c.Idle(t, 4*24*time.Hour+time.Hour)
	await("the publication", "conclave key public shop/sessions --version 3")
	for day := range 2 {
		c.Run(t, refresh+control)
		c.Idle(t, 20*time.Hour)
		c.Run(t, sign)
		accepted(fmt.Sprint("on day ", day), verify)
		accepted(fmt.Sprint("on day ", day), verifyControl)
	}
	c.Run(t, refresh+control+"\ncp token earlier.token")
	c.Idle(t, 20*time.Hour)
	await("the switch", `test "$(conclave key show shop/sessions --field primary_version)" = 3`)
	c.Run(t, sign)
	accepted("after the switch", verify)
	accepted("after the switch", "/usr/bin/python3 verify.py <earlier.token")
	accepted("after the switch", "/usr/bin/python3 verify_url.py <token")
	if got := c.Refuses(t, verifyControl); !strings.Contains(got, "no key for kid: shop/sessions:3") {
		t.Errorf("without the successor, PyJWT says %s", got)
	}
	c.Run(t, `cmp <(cat jwks.json; echo) <(conclave key public shop/sessions --jwks)`)

	// A refusal leaves the copy as it was, and an empty set replaces it.
	c.Refuses(t, `sessions=${sessions/shop/other}; `+strings.TrimSpace(refresh)+" || exit 1")
	accepted("after a failed refresh", verify)
	c.Run(t, "conclave key suspend shop/sessions --reason drill\n"+refresh)
	for _, script := range []string{verify, "/usr/bin/python3 verify_url.py <token"} {
		if got := c.Refuses(t, script); !strings.Contains(got, "did not contain any keys") {
			t.Errorf("for a suspended key, PyJWT says %s", got)
		}
	}
	c.Run(t, "conclave key resume shop/sessions --reason over")
}
