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
	event := overseer.get("./").says("A decoy key was touched: eve tried",
		"conclave client-cert revoke --role user --name eve").form().Get("event")
	intruder.post("acknowledge", "event", event).says("Not for you")
	overseer.post("acknowledge", "event", event).says("Needs attention", "!decoy")
}
