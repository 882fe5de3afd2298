package alert_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAKMIPClientsCertificateEnds(t *testing.T) {
	c := vaulttest.Start(t)
	c.Issue(fsm.RoleUser, "orders-db", 40*day, 0)
	c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: "orders-db", Actions: []string{string(fsm.OpFetch)}, Scope: "kmip/db"}}}})
	now := fsm.TimeOf(time.Now())
	play(t, alert.Facts{Now: now, State: c.Node("n1").Replica.State(), Complete: true}, func(n *node) {
		n.after(func() { n.facts.Now = now.Add(9 * day) }, time.Hour, "")
		n.after(func() { n.facts.Now = now.Add(11 * day) }, time.Hour, "+kmip-clients-ending")
		if raised := fmt.Sprint(n.watch.Raised()); !strings.Contains(raised, "orders-db") {
			t.Error(raised)
		}
	})
}
