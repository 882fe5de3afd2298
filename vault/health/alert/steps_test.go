package alert_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestALateStepIsStuckAndAKeptVersionIsNot(t *testing.T) {
	c := vaulttest.Start(t)
	n1 := c.Node("n1")
	class, _ := n1.Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name = "tidy"
	class.ProtectInUse = day
	class.AutoDestroy = day
	c.Propose(fsm.CreateClass{Class: class})
	key := vault.NewKey{Name: "k", Algorithm: hsm.AES256GCM, Class: class.Name}
	if _, _, err := n1.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), key); err != nil {
		t.Fatal(err)
	}
	if _, _, err := n1.Keys.Rotate(t.Context(), c.Admin, vaulttest.Request(), "k", time.Time{}, false); err != nil {
		t.Fatal(err)
	}
	kept := n1.Replica.State()
	c.Propose(fsm.SignOff{Name: "k", Below: 2})
	finished := n1.Replica.State()
	play(t, alert.Facts{Now: kept.Time().Add(2 * day), State: kept, Complete: true}, func(n *node) {
		n.after(same, time.Hour, "")
		n.after(func() { n.facts.State = finished }, time.Hour, "+steps-stuck")
	})

	c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDeactivate, IfFinished: true, Reason: "done"})
	c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy, After: 30 * day, IfFinished: true, Reason: "done"})
	scheduled := n1.Replica.State()
	play(t, alert.Facts{Now: kept.Time().Add(2 * day), State: kept, Complete: true}, func(n *node) {
		n.after(func() { n.facts.State = scheduled }, time.Hour, "+destruction-coming")
	})
}
