package alert_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func createUsed(t *testing.T, c *vaulttest.Cluster, key vault.NewKey) {
	t.Helper()
	k, _, err := c.Node("n1").Keys.Create(t.Context(), c.Admin, vaulttest.Request(), key)
	if err != nil {
		t.Fatal(err)
	}
	c.Propose(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: k.ID, Version: 1, At: k.CreatedAt}}})
}

func TestEachNewLossIsAnnounced(t *testing.T) {
	c := vaulttest.Start(t, "n1")
	now, n1 := time.Now(), c.Node("n1")
	create := func(k vault.NewKey) *fsm.State {
		k.Algorithm = hsm.AES256GCM
		createUsed(t, c, k)
		return n1.Replica.State()
	}
	first := create(vault.NewKey{Name: "first", DeactivateAt: now.Add(20 * day), RotateEvery: 10 * day})
	c.Propose(fsm.ChangeKey{Name: "first", Action: fsm.ActionDeactivate, Reason: "early"})
	sameCount := create(vault.NewKey{Name: "second", DeactivateAt: now.Add(20 * day)})
	urgent := create(vault.NewKey{Name: "urgent", DeactivateAt: now.Add(day + time.Hour)})
	c.Propose(fsm.ChangeKey{Name: "urgent", Action: fsm.ActionDeactivate, Reason: "early"})
	fewer := n1.Replica.State()
	c.Propose(fsm.CreateClass{Class: fsm.Class{
		Name: "together", Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: day,
		RotateEvery: 10 * day, OriginatorPeriod: 20 * day, RecipientPeriod: 20 * day,
	}})
	together := create(vault.NewKey{Name: "together", Class: "together"})
	whileDown := create(vault.NewKey{Name: "third", DeactivateAt: now.Add(20 * day)})

	const again = "-keys-ending +keys-ending"
	play(t, alert.Facts{Now: fsm.TimeOf(now), State: first, Complete: true}, func(n *node) {
		at := func(d time.Duration, s *fsm.State) func() {
			return func() { n.facts.Now, n.facts.State = fsm.TimeOf(now.Add(d)), s }
		}
		n.after(same, time.Minute, "+keys-ending")
		n.after(at(time.Hour, sameCount), time.Minute, "")
		n.after(at(day, sameCount), time.Minute, again)
		n.after(at(day+3*time.Minute, urgent), time.Minute, again)
		n.stop()
		n.start()
		n.after(at(2*day, urgent), time.Minute, "")
		n.after(at(3*day, fewer), time.Minute, "")
		n.after(at(4*day, together), time.Minute, "+decryption-ending +versions-ending")
		n.stop()
		n.start()
		n.after(at(5*day, whileDown), time.Minute, again)
	})
}

func TestNoAlertAdvisesADestruction(t *testing.T) {
	for _, r := range alert.Rules {
		if advice := r.Why + " " + r.Next + " "; strings.Contains(advice, "destroy ") {
			t.Errorf("%s: %s", r.Name, advice)
		}
	}
}
