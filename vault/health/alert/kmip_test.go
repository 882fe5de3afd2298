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

func TestTheNamesOfKMIPClientsFitAMessage(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	long := strings.Repeat("d", 50)
	for i := range 10 {
		name := fmt.Sprint(long, i)
		c.Issue(fsm.RoleUser, name, 20*day, 0)
		rule := fsm.Rule{Who: fsm.Who(name), Actions: []string{string(fsm.OpFetch)}, Scope: "kmip/db"}
		c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}})
	}
	s := c.Node("n1").Replica.State()
	what := alert.Describe("kmip-clients-ending", alert.Facts{Now: s.Time().Add(19 * day), State: s})
	if len(what) > 512 || strings.Count(what, long) != 7 || !strings.HasSuffix(what, "has the rest") {
		t.Errorf("%d bytes: %s", len(what), what)
	}
}

func TestTwoKMIPObjectsShareAName(t *testing.T) {
	c := vaulttest.Start(t)
	state := func() *fsm.State { return c.Node("n1").Replica.State() }
	var last fsm.KeyName
	for _, id := range []fsm.KeyID{"00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"} {
		c.Propose(fsm.CreateObject{
			ID: id, Folder: "kmip/pg", Material: fsm.Material{Generation: 1, Blob: []byte(id), MAC: make([]byte, 32)},
			Object: fsm.Object{
				Content: fsm.Content{Type: fsm.SecretData}, Sealed: []byte("sealed"),
				Attributes: []fsm.Attribute{{Name: fsm.AttributeName, Type: 7, Value: []byte("principal")}},
			},
		})
		last = fsm.KeyName("kmip/pg/" + id)
	}
	twice := state()
	c.Propose(fsm.RenameObject{Name: last, To: "stray"})
	play(t, alert.Facts{Now: fsm.TimeOf(time.Now()), State: state(), Complete: true}, func(n *node) {
		n.after(func() { n.facts.State = twice }, time.Hour, "+kmip-duplicate-names")
		if raised := fmt.Sprint(n.watch.Raised()); !strings.Contains(raised, "kmip/pg") {
			t.Error(raised)
		}
		n.after(func() { n.facts.State = state() }, time.Hour, "-kmip-duplicate-names")
	})
}
