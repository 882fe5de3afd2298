package e2e_test

import (
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// reports plays the page as an auditor, with a key that was used.
func reports(t *testing.T, c *devCluster) {
	who := c.admin
	who.dir = t.TempDir()
	who.bash(t, `conclave key create reported/receipts --algorithm rsa-2048 --label users=demo
		echo hello | conclave sign reported/receipts -
		until test "$(conclave report inventory --prefix reported/ --field items.0.used_by)" != "[]"; do test $SECONDS -lt 120; sleep 0.1; done
		conclave client-cert issue --role auditor --name reporter --out .
		export CONCLAVE_CERT=reporter.crt CONCLAVE_KEY=reporter.key
		`+manualtest.Open(t, "reports.md").Script()+`
		`+manualtest.Open(t, "reports.md#calendar").Script()+`
		grep ',certificate,reporter,.*,the holder,conclave client-cert renew' dates.csv
		grep '^reported/receipts,.*,rsa-2048,112,.*,administrator/.*,soft token; ' keys.csv
		grep 'name: reported/receipts/ml-dsa-65' successors.yaml
		grep '^reported/receipts,active,demo,use,sign,yes,label users,' access.csv`)
}
