package console_test

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAnApproverOfAClassMoveSeesItsEndResult(t *testing.T) {
	c, age := ageingCluster(t)
	storedKey(t, c)
	tara := approverOf(t, c, "destroy")
	age()
	err := second(c.Client(nil).SetKeyClass(t.Context(), &vaultpb.SetKeyClassRequest{RequestId: agedID(), Name: "k", Class: "brief"}))
	tara.openRequest(err).says("no data needs a version",
		"with it decryption: version 1 of k", "can be destroyed: version 1 of k", "k has dependants")
	loggedIn(t, c, c.AdminCertificate).openRequest(err).says("archive: encrypt")
}

func TestAnApproverOfAClassChangeSeesItsEndResult(t *testing.T) {
	c, age := ageingCluster(t)
	storedKey(t, c)
	c.Protect("k")
	tara := approverOf(t, c, "destroy")
	age()
	class := must(c.Client(nil).GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "kept"})).GetClass()
	class.DataLifetime = durationpb.New(fsm.MinPeriod)
	err := second(c.Client(nil).UpdateClass(t.Context(), &vaultpb.UpdateClassRequest{RequestId: agedID(), Class: class}))
	tara.openRequest(err).says("can be destroyed: 1 version that is not named here", "!version 1 of k", "!with it decryption")
	loggedIn(t, c, c.AdminCertificate).openRequest(err).says("can be destroyed: version 1 of k", "archive: encrypt")
}

func TestAClassMoveShowsItsEndResultAndCanBeReopened(t *testing.T) {
	c, age := ageingCluster(t)
	archived := storedKey(t, c)
	age()
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").says("!Reopen")
	v.get("setting?name=k&set=class&class=brief").says("data lifetime 1", "At once, for version 1", "counts as finished", "archive: encrypt")
	v.submit("id", agedID()).says("Changed the class")
	for end := time.Now().Add(30 * time.Second); !strings.Contains(v.get("key?name=k").body, "Reopen version 1"); {
		if time.Now().After(end) {
			v.says("Reopen version 1") // it fails, and shows the page
		}
		vaulttest.AwaitTick()
	}
	v.follow("Reopen version 1…").says("first move the key to a class with a longer one")
	v.get("setting?name=k&set=class&class=standard").submit("id", agedID(), "reason", "a mistake").says("Changed the class")
	v.get("key?name=k").follow("Reopen version 1…").submit("id", agedID(), "reason", "the archive needs it")
	v.says("Reopened version 1 of k.", "!Reopen version 1…", "!deactivated → deactivated", "data_lifetime=none")
	must(c.Client(nil).Decrypt(t.Context(), &vaultpb.DecryptRequest{Name: "k", Ciphertext: archived}))
}
