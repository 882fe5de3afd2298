package console_test

import (
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

func TestATeamSeesWhatNeedsAPerson(t *testing.T) {
	c := rig.Start(t)
	c.Run(t, `conclave client-cert issue --role user --name lena
		conclave grant lena operator,security-officer pay
		conclave key create pay/cards --algorithm aes-256-gcm --rotate-every 20d
		conclave key create pay/receipts --algorithm ed25519
		echo receipt >receipt; conclave sign pay/receipts --in receipt --out signature
		conclave key update pay/receipts --version 1 --deactivate-at "$(date -u -d '3 days' +%FT%TZ)"`)
	lena := locally(t, c, "conclave console --cert lena.crt --key lena.key")
	lacks(t, lena, "Ceremonies")
	look(lena, "team-cluster")
	lena.Click("Keys")
	lena.Await("stops in 3 days")
	look(lena, "team-keys")
	lena.Click("pay/receipts")
	lena.Await("no version takes over")
	look(lena, "team-key")

	c.Run(t, `conclave request require grant 1
		for right in sign encrypt decrypt; do conclave grant demo $right pay || true; done`)
	alice := locally(t, c, "conclave console --identity "+secret(c, "alice.custodian"))
	alice.Click("Approvals")
	look(alice, "team-inbox")
	alice.Click("Review 3 requests in turn")
	for _, place := range []string{"2 more requests", "1 more request", "the last request"} {
		alice.Await(place)
		approvesOnAPhone(t, alice)
		look(alice, "team-review")
		alice.Click("I have read what will be executed")
		alice.Click("Sign my approval")
	}
	alice.Await("Nothing waits for your approval")
	c.Run(t, "set -e; for right in sign encrypt decrypt; do conclave grant demo $right pay; done")

	admin := locally(t, c, "conclave console")
	admin.Click("Calendar")
	look(admin, "team-calendar")
	var tallest int
	admin.Eval(`Math.max(...[...document.querySelectorAll(".dates > li")].map((row) => row.offsetHeight))`, &tallest)
	if tallest > 40 {
		t.Errorf("a date takes %d pixels, which is more than one line", tallest)
	}
	admin.Eval(`document.querySelectorAll(".dates summary").forEach((details) => details.click())`, nil)
	await(admin, "conclave key update pay/receipts", "conclave help node-certificates")
	look(admin, "team-calendar-open")
}
