package console_test

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// follow opens the first link with this text.
func (v *visitor) follow(text string) *visitor {
	v.Helper()
	m := regexp.MustCompile(`href="([^"]*)"[^>]*>` + regexp.QuoteMeta(text) + `</a>`).FindStringSubmatch(v.body)
	if m == nil {
		v.Fatalf("%s has no link %q:\n%s", v.last.Request.URL, text, v.body)
	}
	return v.get(html.UnescapeString(m[1]))
}

// submit sends the page's form to the page's own path.
func (v *visitor) submit(pairs ...string) *visitor {
	return v.send(http.MethodPost, v.last.Request.URL.Path, v.form(pairs...))
}

func TestAFormSaysWhatItWillDoAndWhatItDid(t *testing.T) {
	c := transporttest.Start(t, "n1")
	v := loggedIn(t, c, c.AdminCertificate).get("keys").follow("Create key")
	v.submit("name", "a b", "algorithm", "ed25519").says("each part between slashes")
	v.submit("name", "k", "algorithm", "ed25519", "labels", "team").says("has no value")
	v.submit("name", "k", "algorithm", "aes-256-gcm", "labels", "team = web\r\n\r\nenv=a=b", "users", "bob, kim,").
		says("Created key k (aes-256-gcm, class standard). Version 1 is in use.",
			"team=web", "env=a=b", "bob label users", "kim label users")
	for _, step := range []struct{ link, button, did string }{
		{"Rotate to version 2…", "Rotate to version 2", "Rotated to version 2 of k."},
		{"Suspend…", "Suspend versions 1 and 2", "Suspended versions 1 and 2 of k."},
		{"Resume version 2…", "Resume version 2", "Resumed version 2 of k."},
		{"Deactivate version 1…", "Deactivate version 1", "Deactivated version 1 of k."},
		{"Schedule destruction of version 1…", "Schedule destruction of version 1", "Scheduled the destruction of version 1 of k for 20"},
		{"Cancel the destruction…", "Cancel destruction of version 1", "Cancelled the destruction of version 1 of k."},
		{"Report a compromise…", "Report the compromise of versions 1 and 2", "Reported the compromise of versions 1 and 2 of k."},
	} {
		v.follow(step.link).says(step.button+" Back to the key").submit("reason", "test", "confirm", "k").says(step.did)
	}
	confirmed := v.last.Request.URL.String()
	loggedIn(t, c, c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)).get(confirmed).says("Version 2", "!Reported the", "!…", "!Change owner")
	v.get("key?name=k&done=Erased").says("!Erased")
}

func TestSettingsAreChanged(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	create(t, admin, "k", "ed25519")
	class := must(admin.GetClass(t.Context(), &vaultpb.GetClassRequest{Name: "standard"})).GetClass()
	class.Name, class.BuiltIn, class.UsageLog = "audited", false, "durable"
	must(admin.CreateClass(t.Context(), &vaultpb.CreateClassRequest{Class: class}))
	v := loggedIn(t, c, c.AdminCertificate).get("key?name=k").follow("Change rotation")
	for _, days := range []string{"soon", "-1", "0", "NaN", "1e300", "0.001", "40000"} {
		v.submit("days", days).says("is not a rotation period")
	}
	stale := v.form("days", "7")
	v.submit("days", "1.5").says("Changed the rotation of k from no schedule to every 36 hours.")
	v.send(http.MethodPost, "setting", stale).says("has changed since you looked").submit("days", "").says("to no schedule.")
	old := warrant.NewRequestID(time.Now().Add(-time.Hour))
	v.follow("Change rotation").submit("id", old, "days", "9d").says("open for too long").submit("days", "9d").says("to every 9 days.")
	v.get("create").submit("name", "aes", "algorithm", "aes-256-gcm", "days", "900").says("900 days (but version 1 is due after 365 days)")
	v.get("key?name=k")
	v.follow("Change owner").submit("owner", "").says("Name the new owner").submit("owner", "bob").says("from administrator/ada to bob.")
	v.follow("Change class").says("!Move all").follow("audited").says("become stricter").submit().says("from standard to audited.")
	v.follow("Change class").follow("standard").says("become looser").submit("reason", "slow").says("Asked for approval", "waiting")

	auditor := loggedIn(t, c, c.Issue(fsm.RoleAuditor, "eve", time.Hour, 0)).get("setting?name=k&set=owner").says("would refuse")
	auditor.send(http.MethodPost, "setting", v.get("setting?name=k&set=owner").form("owner", "eve"))
	if auditor.last.StatusCode != http.StatusForbidden {
		t.Errorf("an auditor's change is answered with %d", auditor.last.StatusCode)
	}
}

func TestAnApprovedCreationOrRotationIsExecutedFromItsRequest(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, olga := c.Client(nil), as(c, c.Issue(fsm.RoleUser, "olga", time.Hour, 0))
	must(admin.ChangeGroup(t.Context(), &vaultpb.ChangeGroupRequest{Name: "officers", Add: []string{"olga"}}))
	rule := &vaultpb.Approval{Operation: "create", Quorum: 1, Groups: []string{"officers"}}
	must(admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule}))
	v := loggedIn(t, c, c.AdminCertificate).get("create")
	id := v.submit("name", "k", "algorithm", "ed25519", "days", "9", "labels", "z=1\na=2", "description", "Signs").
		says("Asked for approval").form().Get("id")
	must(olga.Decide(t.Context(), must(olga.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: id})).GetRequest(), true, ""))
	v.get("request?id="+id).says("Execute Withdraw").submit("do", "execute").says("Created key k", "every 9 days", "Signs")

	rule.Operation = "rotate"
	must(admin.RequireApproval(t.Context(), &vaultpb.RequireApprovalRequest{Rule: rule}))
	id = v.follow("Rotate…").submit().says("Asked for approval", "!Execute Withdraw").form().Get("id")
	must(olga.Decide(t.Context(), must(olga.GetRequest(t.Context(), &vaultpb.GetRequestRequest{Id: id})).GetRequest(), true, ""))
	v.get("request?id="+id).says("Execute Withdraw").submit("do", "execute").says("Rotated to version 2 of k.")
	v.get("request?id=" + id).says("executed by")
}

func TestAFormAsksForASecondFactorAndIsShownAgain(t *testing.T) {
	c := transporttest.Start(t, "n1")
	create(t, c.Client(nil), "a/k", "ed25519", &vaultpb.Label{Name: "users", Value: "kim"})
	v := loggedIn(t, c, c.Issue(fsm.RoleUser, "kim", time.Hour, 0))
	allow(t, c, &vaultpb.Grant{Who: "kim", Factor: true, Actions: []string{"key.update", "key.rotate", "key.suspend"}, Path: "a"})
	for _, link := range []string{"Rotate…", "Suspend…", "Change owner"} {
		v.get("key?name=a/k").follow(link).follow("Show my second factor").says("You have none")
	}
	v.send(http.MethodPost, "you/codes", v.form())
	secret := regexp.MustCompile(`id="secret">(\w+)`).FindStringSubmatch(v.body)[1]
	v.send(http.MethodPost, "you", v.form("code", must(totp.GenerateCode(secret, time.Now())))).says("Verified your second", "New owner")
	v.submit("owner", "bob").says("Changed the owner of a/k")
}

func TestAKeysPageLeadsWithItsVersions(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, kim := c.Client(nil), c.Issue(fsm.RoleUser, "kim", time.Hour, 0)
	create(t, admin, "k", "hmac-sha256", &vaultpb.Label{Name: "users", Value: "kim"})
	must(as(c, kim).Mac(t.Context(), &vaultpb.MacRequest{Name: "k", Data: []byte("m")}))
	for range 12 {
		must(admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: "k"}))
	}
	c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDeactivate, Reason: "old"})
	c.Propose(fsm.ChangeKey{Name: "k", Version: 1, Action: fsm.ActionDestroy})
	v, node, _ := locally(t, c, c.AdminCertificate)
	v.get("key?name=k").says("Version 13 in use primary", "Deactivate version 2…", "!Version 1 ", "!kim: mac,", "!Labels")
	if n := strings.Count(v.body, "<bdi>kim</bdi>"); n != 1 {
		t.Errorf("kim's access is listed %d times", n)
	}
	v.follow("Older versions").says("Version 1 goes on 20", "kim: mac, 1 time", "Destruction in 7 days")

	month := func(m time.Month) *timestamppb.Timestamp {
		return timestamppb.New(time.Date(2020, m, 1, 0, 0, 0, 0, time.UTC))
	}
	history := []*vaultpb.Event{
		{Version: 1, Time: month(1), From: "pre-active", To: "active"}, {Version: 1, Time: month(3), From: "active", To: "deactivated"},
		{Version: 1, Time: month(6), From: "deactivated", To: "destroy-scheduled"},
	}
	node.lie = func(reply any) {
		switch r := reply.(type) {
		case *vaultpb.KeyReply:
			r.Key.Versions[0].ActivatedAt, r.Key.Versions[0].ChangedAt, r.Key.Versions[1].ActivatedAt = month(1), month(6), month(2)
		case *vaultpb.EventList:
			r.Items = history
		}
	}
	v.get("key?name=k&from=1").says("2020-01-01 to 2020-03-01 Replaced", "Replaced from 2020-02-01", "Deactivated from 2020-03-01")
	history = nil // it is archived
	v.get("key?name=k&from=1").says("2020-01-01 to 2020-06-01 or earlier", "!Active from")
}

func TestAScheduleWarnsOfFunds(t *testing.T) {
	c := transporttest.Start(t, "n1")
	v := loggedIn(t, c, c.AdminCertificate).get("keys").follow("Create key")
	v.submit("name", "coin", "algorithm", "ecdsa-secp256k1", "days", "90").says("may hold funds", "--label rotation=accepted")
	v.get("setting?name=coin&set=rotation").says("may hold funds")
	v.get("setting?name=coin&set=class&class=low").says("may hold funds")
}

func TestEndingAKeyWithFundsNeedsAStatement(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := c.Client(nil)
	must(admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "coin", Algorithm: "ecdsa-secp256k1"}))
	wantState := func(want string) {
		t.Helper()
		if got := must(admin.GetKey(t.Context(), &vaultpb.GetKeyRequest{Name: "coin"})).GetKey().GetState(); got != want {
			t.Errorf("the key is %s, want %s", got, want)
		}
	}
	v := loggedIn(t, c, c.AdminCertificate)
	for _, change := range []string{"deactivate", "compromise"} {
		v.get("change?name=coin&do="+change).says("may hold funds", "The funds have been moved")
		v.send(http.MethodPost, "change", v.form("confirm", "coin", "reason", "old")).says("Nothing was done")
		wantState("active")
	}
	v.send(http.MethodPost, "change", v.form("confirm", "coin", "reason", "stolen", "funds", "moved"))
	wantState("compromised")
}
