package console_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAnEventIsShownAndAcknowledged(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, eve := c.Client(nil), c.Issue(fsm.RoleUser, "eve", time.Hour, 0)
	create(t, admin, "bait", "ed25519", &vaultpb.Label{Name: "users", Value: "eve"})
	must(admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "bait", Decoy: new(true)}))
	overseer := loggedIn(t, c, c.AdminCertificate)
	overseer.get("key?name=bait").says("It is a decoy")
	intruder := loggedIn(t, c, eve).get("key?name=bait").says("!decoy")
	c.AwaitMisuse(fsm.DecoyTouched, "eve")
	intruder.get("./").says("Needs attention", "!decoy")
	event := overseer.get("./").says("eve touched the decoy bait",
		"conclave client-cert revoke --role user --name eve").form().Get("event")
	intruder.post("acknowledge", "event", event).says("Not for you")
	overseer.post("acknowledge", "event", event).says("Needs attention", "!decoy")
}

func TestAnEventLeadsToItsRemedy(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, eve := c.Client(nil), as(c, c.Issue(fsm.RoleUser, "eve", time.Hour, 0))
	sign := func(name string) error {
		return second(eve.Sign(t.Context(), &vaultpb.SignRequest{Name: name, Data: []byte("m")}))
	}
	for _, name := range []string{"bait", "lost", "old", "fine"} {
		create(t, admin, name, "ed25519", &vaultpb.Label{Name: "users", Value: "eve"})
	}
	must(admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "bait", Decoy: new(true)}))
	c.Propose(fsm.ChangeKey{Name: "lost", Action: fsm.ActionCompromise, Reason: "leaked"})
	c.Propose(fsm.ChangeKey{Name: "old", Action: fsm.ActionDeactivate, Reason: "old"})
	c.Propose(fsm.ChangeKey{Name: "old", Action: fsm.ActionDestroy})
	for name, misuse := range map[string]fsm.MisuseKind{"bait": fsm.DecoyTouched, "lost": fsm.CompromisedTried, "old": fsm.DestructionTried} {
		_ = sign(name) // only the event matters
		c.AwaitMisuse(misuse, "eve")
	}
	loggedIn(t, c, c.Issue(fsm.RoleUser, "olga", time.Hour, 0)).says("none that you may see", "!All is well", "!decoy")
	v := loggedIn(t, c, c.AdminCertificate).says("it has 2 critical alerts")
	v.follow("Cancel destruction…").submit().says("Cancelled the destruction of version 1 of old")
	v.get("./").follow("Deny access…").submit("seen", "another").says("has changed since you looked")
	v.submit("reason", "alert").says("Denied eve the use of lost.").get("grants?who=eve").says("deny", "lost")
	if err := sign("fine"); err != nil {
		t.Errorf("a deny for one key stops another: %v", err)
	}
	v.get("./").follow("Revoke access…").submit("reason", "alert").says("Revoked all credentials of eve.")
	if sign("fine") == nil {
		t.Error("eve still signs")
	}
}
