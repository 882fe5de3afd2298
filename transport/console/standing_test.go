package console_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAVersionsRowSaysWhatItDoesAndUntilWhen(t *testing.T) {
	const day = 24 * time.Hour
	c := transporttest.Start(t, "n1")
	storedKey(t, c)
	class, _ := c.Node("n1").Replica.State().Classes().Get(fsm.ClassStandard)
	class.Name, class.RotateEvery = "limited", 30*day
	class.OriginatorPeriod, class.RecipientPeriod, class.ProtectInUse = 100*day, 200*day, 90*day
	c.Propose(fsm.CreateClass{Class: class})
	c.Propose(fsm.SetKeyClass{Name: "k", Class: class.Name})
	must(c.Client(nil).SignOff(t.Context(), &vaultpb.SignOffRequest{Name: "k", Below: 1})) // the node reports its uses
	v := loggedIn(t, c, c.AdminCertificate)
	v.get("key?name=k").says("Version 2 in use", "Version 1 decrypts only unless named", "after which it still decrypts",
		"Stops decrypting on 20", "its class protects it, so it can be destroyed from 20")

	c.Propose(fsm.WithdrawSignOff{Name: "k", Version: 1})
	c.Propose(fsm.StartLockdown{Selector: fsm.Selector{Class: class.Name}, Reason: "drill"})
	v.get("key?name=k").says("Version 1 locked down kept", "Version 2 locked down", "!in use")
	v.get("keys").says("locked down 1 kept")
}
