package alert_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/issuer"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// A CA is rotated, nobody certifies the new version, and the old one is deactivated.
func TestTheAlertsOfACAOutlastItsKey(t *testing.T) {
	c := vaulttest.Start(t)
	n1 := c.Node("n1")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	certify := func(name fsm.KeyName, pathLength uint32) string {
		key := vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509}
		_, _, err := n1.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), key)
		must(err)
		signed, err := n1.Issuers.IssueAuthority(t.Context(), c.Admin, vaulttest.Request(), issuer.Authority{
			Issuer: "root", Subject: issuer.Subject{Key: name}, Name: []fsm.Label{{Name: "CN", Value: string(name)}},
			Life: 20 * day, PathLength: pathLength,
		})
		must(err)
		return signed.Text
	}
	_, err := n1.Issuers.Set(t.Context(), c.Admin, vaulttest.Request(), "root", nil, certify("root", 1))
	must(err)
	certify("below", 0)
	_, _, err = n1.Keys.Rotate(t.Context(), c.Admin, vaulttest.Request(), "root", time.Time{}, false)
	must(err)
	before := n1.Replica.State()
	deactivate := fsm.ChangeKey{Name: "root", Version: 1, Action: fsm.ActionDeactivate, Reason: "test"}
	_, _, err = n1.Keys.Order(t.Context(), c.Admin, vaulttest.Request(), "root", deactivate)
	must(err)
	after := n1.Replica.State()

	play(t, alert.Facts{Now: before.Time(), State: before, Complete: true}, func(n *node) {
		n.after(same, time.Hour, "+issuers-ending")
		n.after(func() { n.facts.Now = before.Time().Add(13 * day) }, time.Hour, "+roots-ending")
		n.after(func() { n.facts.State = after }, time.Hour,
			"-issuers-ending -roots-ending +issuers-ending +issuers-stopped +issuers-without-crl")
		for _, a := range n.watch.Raised() {
			if a.Name == "issuers-stopped" && !strings.HasSuffix(a.What, "cannot issue: root") {
				n.Error(a.What)
			}
		}
	})
}

func TestANoticeNamesACAThatLeavesAddressesToItsRoot(t *testing.T) {
	c := vaulttest.Start(t)
	n1 := c.Node("n1")
	certify := func(name fsm.KeyName, a issuer.Authority) *fsm.State {
		t.Helper()
		key := vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509}
		_, _, notCreated := n1.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), key)
		a.Key, a.Name = name, []fsm.Label{{Name: "CN", Value: "The " + string(name)}}
		signed, notSigned := n1.Issuers.IssueAuthority(t.Context(), c.Admin, vaulttest.Request(), a)
		_, err := n1.Issuers.Set(t.Context(), c.Admin, vaulttest.Request(), name, nil, signed.Text+signed.Chain)
		if err := cmp.Or(notCreated, notSigned, err); err != nil {
			t.Fatal(err)
		}
		return n1.Replica.State()
	}
	names := []string{"dns:example.com"}
	certify("root", issuer.Authority{Issuer: "root", PathLength: 2, Permitted: names})
	certify("sound", issuer.Authority{Issuer: "root", Permitted: names})
	before := certify("wary", issuer.Authority{Issuer: "root", PathLength: 1, Excluded: []string{"dns:bank.example.com"}})
	after := certify("open", issuer.Authority{Issuer: "wary", Permitted: names})

	play(t, alert.Facts{Now: after.Time(), State: before, Complete: true}, func(n *node) {
		n.after(same, time.Hour, "")
		n.after(func() { n.facts.State = after }, time.Hour, "+issuers-addresses-open")
	})
}
