package transport_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// watched is a cluster with an auditor who reads its events.
type watched struct {
	*testing.T
	c              *transporttest.Cluster
	admin, auditor *client.Client
}

func newWatched(t *testing.T, nodes ...fsm.NodeID) watched {
	return watchedAtLevel(t, fsm.FeatureLevel, nodes...)
}

func watchedAtLevel(t *testing.T, level uint32, nodes ...fsm.NodeID) watched {
	t.Parallel()
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, level, nodes...))
	return watched{t, c, c.Client(nil), clientAs(c, fsm.RoleAuditor, "audra")}
}

func (w watched) ok(_ proto.Message, err error) {
	w.Helper()
	must(w, err)
}

func (w watched) key(name, algorithm, users string) {
	w.Helper()
	w.ok(w.admin.CreateKey(w.Context(), &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm, Labels: usersAre(users)}))
}

func (w watched) decoy(name, algorithm, users string) {
	w.Helper()
	w.key(name, algorithm, users)
	w.ok(w.admin.UpdateKey(w.Context(), &vaultpb.UpdateKeyRequest{Name: name, Decoy: new(true)}))
}

func (w watched) change(name string, version uint32, actions ...vaultpb.KeyAction) {
	w.Helper()
	for _, action := range actions {
		w.ok(w.admin.ChangeKey(w.Context(), &vaultpb.ChangeKeyRequest{Name: name, Version: version, Action: action, Reason: "a test"}))
	}
}

// events lists what a caller sees, each as its name, identity and key.
func (w watched) events(as *client.Client) (lines []string, all []*vaultpb.Alert) {
	w.Helper()
	status, err := as.Status(w.Context(), &vaultpb.StatusRequest{})
	must(w, err)
	for _, a := range status.GetAlerts() {
		if e := a.GetEvent(); e != nil {
			lines, all = append(lines, fmt.Sprintf("%s %s %s", a.GetName(), fsm.Actor(e.GetActor()).Name(), e.GetKey())), append(all, a)
		}
	}
	return slices.Sorted(slices.Values(lines)), all
}

// raises waits until exactly these events are open. A node reports in order, so nothing that came before them is still on its way.
func (w watched) raises(want ...string) []*vaultpb.Alert {
	w.Helper()
	slices.Sort(want)
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); ; {
		got, all := w.events(w.auditor)
		if slices.Equal(got, want) {
			return all
		}
		if (<-tick.C).After(deadline) {
			w.Fatalf("open are %q, want %q", got, want)
		}
	}
}

func acknowledge(t *testing.T, as *client.Client, a *vaultpb.Alert) error {
	return last(as.AcknowledgeAlert(t.Context(), &vaultpb.AcknowledgeAlertRequest{Id: a.GetEvent().GetId()}))
}

func (w watched) criticalEventsInMetrics(as tls.Certificate) string {
	w.Helper()
	web := restOf(w.T, w.c, as)
	request, err := http.NewRequestWithContext(w.Context(), http.MethodGet, web.base+"/metrics", nil)
	must(w, err)
	reply, err := web.client.Do(request)
	must(w, err)
	body, err := io.ReadAll(reply.Body)
	must(w, err)
	must(w, reply.Body.Close())
	_, rest, _ := strings.Cut(string(body), `conclave_alert_events{severity="critical"} `)
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

func TestAWalletsRefusalIsAnEventAndAWaitIsNot(t *testing.T) {
	w := newWatched(t)
	limit := perPeriod("ETH", shopAddress, "10")
	limit.ApprovalAfter = "3"
	wallet := createWallet(t, w.admin, false, walletRules(limit))
	w.ok(w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "hot", SetLabels: usersAre("app,raw,much")}))
	app := clientAs(w.c, fsm.RoleUser, "app")
	walletSigns(t, app, sending(0, shopAddress, 1, ""))
	walletRefuses(t, app, sending(1, shopAddress, 3, ""), kind.NeedsApproval, "")
	w.ok(app.CheckTransaction(t.Context(), sending(1, tokenAddress, 1, "")))
	walletRefuses(t, clientAs(w.c, fsm.RoleUser, "much"), sending(1, shopAddress, 10, ""), kind.Budget, "")
	w.raises("limit-exhausted much hot")

	byAddress := sending(1, tokenAddress, 1, "")
	byAddress.Name, byAddress.From = "", wallet.GetAddress()
	walletRefuses(t, app, byAddress, kind.Denied, "no limit allows")
	walletRefuses(t, clientAs(w.c, fsm.RoleUser, "eve"), byAddress, kind.NotFound, "")
	_ = signs(t, clientAs(w.c, fsm.RoleUser, "raw"), "hot")
	all := w.raises("limit-exhausted much hot", "wallet-refused app hot", "wallet-refused eve hot", "wallet-refused raw hot")
	// The test clock has whole seconds, so events of one severity within one second have no fixed order.
	theft := all[slices.IndexFunc(all, func(a *vaultpb.Alert) bool {
		return fsm.Actor(a.GetEvent().GetActor()).Name() == "app"
	})]
	if !strings.Contains(theft.GetWhat(), "app tried key.sign-transfer with key hot") || !strings.Contains(theft.GetWhat(), tokenAddress) ||
		!strings.HasPrefix(theft.GetNext(), "conclave key suspend hot --reason") || theft.GetSeverity() != "critical" {
		t.Errorf("%v", theft)
	}
}

func TestEndedVersionsAreEventsOnlyWhenTheyAreTried(t *testing.T) {
	w := newWatched(t)
	app, ctx := clientAs(w.c, fsm.RoleUser, "app"), t.Context()
	w.key("old", "aes-256-gcm", "app")
	w.key("leaked", "ed25519", "app")
	w.key("trusted", "ed25519", "app")
	w.key("mac", "hmac-sha256", "app")
	sealed, err := app.Encrypt(ctx, encrypting("old", "m"))
	must(t, err)
	tag, err := app.Mac(ctx, &vaultpb.MacRequest{Name: "mac", Data: []byte("m")})
	must(t, err)
	signed, err := app.Sign(ctx, &vaultpb.SignRequest{Name: "trusted", Data: []byte("m")})
	must(t, err)
	for _, name := range []string{"old", "mac"} {
		w.ok(w.admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: name}))
	}
	w.ok(w.admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: "mac"}))
	w.change("old", 1, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	w.ok(w.admin.Decrypt(ctx, &vaultpb.DecryptRequest{Name: "old", Ciphertext: sealed.GetCiphertext(), Reason: "an exception"}))
	w.change("old", 1, vaultpb.KeyAction_KEY_ACTION_DESTROY)
	w.change("mac", 2, vaultpb.KeyAction_KEY_ACTION_COMPROMISE, vaultpb.KeyAction_KEY_ACTION_DESTROY)
	w.change("leaked", 0, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	w.change("trusted", 0, vaultpb.KeyAction_KEY_ACTION_COMPROMISE)
	w.ok(app.Encrypt(ctx, encrypting("old", "m")))
	w.ok(app.VerifyMac(ctx, &vaultpb.VerifyMacRequest{Name: "mac", Data: []byte("m"), Mac: tag.GetMac()})) // it passes version 2
	w.ok(app.GetKey(ctx, &vaultpb.GetKeyRequest{Name: "old"}))
	_ = signs(t, app, "leaked")
	w.raises("compromised-key-used app leaked")

	_, err = app.Verify(ctx, &vaultpb.VerifyRequest{Name: "trusted", Data: []byte("m"), Signature: signed.GetSignature()})
	if kind.Of(err) != kind.KeyState {
		t.Fatal(err)
	}
	w.ok(app.Batch(ctx, itemsOf(&vaultpb.DecryptRequest{Name: "old", Ciphertext: sealed.GetCiphertext()})))
	all := w.raises("compromised-key-used app leaked", "compromised-key-used app trusted", "scheduled-key-used app old")
	if next := all[0].GetNext(); next != "conclave key cancel-destroy old --version 1" {
		t.Error(next)
	}
}

func TestAUsageLimitIsAnEventBeforeItRefuses(t *testing.T) {
	w := newWatched(t)
	app := clientAs(w.c, fsm.RoleUser, "app")
	w.key("k", "ed25519", "app")
	w.ok(w.admin.SetBudget(t.Context(), &vaultpb.SetBudgetRequest{Name: "k", Limit: &vaultpb.UseLimit{Operations: 10}}))
	for range 9 {
		must(t, signs(t, app, "k"))
	}
	w.raises("limit-nearly-spent app k")
	must(t, signs(t, app, "k"))
	_ = signs(t, app, "k")
	w.raises("limit-nearly-spent app k", "limit-exhausted app k")
}

func TestARevokedCredentialIsAnEventThroughEveryProtocol(t *testing.T) {
	w := newWatched(t)
	w.key("k", "ed25519", "nobody")
	var want []string
	revoke := func(name, key string) {
		w.ok(w.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: name}))
		want = append(want, "revoked-credential-used "+name+" "+key)
	}
	certificate := func(name, key string) tls.Certificate {
		defer revoke(name, key)
		return w.c.Issue(fsm.RoleUser, name, time.Hour, 0)
	}
	token := func(name, key string) string {
		defer revoke(name, key)
		secret, _, err := w.admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: name})
		must(t, err)
		return secret
	}
	leaver := clientAs(w.c, fsm.RoleUser, "leaver") // whose client repeats the request, since the reply is lost
	_, _ = leaver.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: "leaver"})

	web := restOf(t, w.c)
	_ = signs(t, w.c.Client(with(certificate("grpc", "k"))), "k")
	restOf(t, w.c, certificate("rest", "k")).call("POST", "/api/v1/keys/k:sign", `{"data":"bQ=="}`)
	restOf(t, w.c, certificate("scraper", "")).call("GET", "/metrics", "")
	web.call("GET", "/api/v1/status", "", "Authorization", "Bearer "+token("bearer", ""))
	web.call("GET", "/v1/auth/token/lookup-self", "", "X-Vault-Token", token("vault", ""))
	web.call("POST", "/v1/auth/approle/login", `{"role_id":"approle","secret_id":"`+token("approle", "")+`"}`)
	w.raises(want...)
}

func TestADeniedForeignClientIsAnEvent(t *testing.T) {
	t.Parallel()
	c, admin, prod := trusting(t)
	w := watched{t, c, admin, admin}
	w.ok(admin.DenyForeign(t.Context(), &vaultpb.DenyForeignRequest{Name: "prod", Identity: "pay.api", Reason: "taken over"}))
	_ = signs(t, c.Client(with(prod.client(payAPI, nil))), "one")
	w.raises("revoked-credential-used prod/pay.api one")
}

func TestEveryTouchOfADecoyIsAnEvent(t *testing.T) {
	w := newWatched(t, "n1", "n2")
	w.decoy("bait", "aes-256-gcm", "user,batch,reader,byid,vault,lister")
	w.key("real", "aes-256-gcm", "lister")
	ctx, user := t.Context(), func(name string) *client.Client { return clientAs(w.c, fsm.RoleUser, name) }
	seen, err := w.auditor.GetKey(ctx, &vaultpb.GetKeyRequest{Name: "bait"})
	if must(t, err); !seen.GetKey().GetDecoy() {
		t.Error("an auditor does not see the mark")
	}
	lister := user("lister")
	listed, err := lister.ListKeys(ctx, &vaultpb.ListKeysRequest{})
	if must(t, err); len(listed.GetItems()) != 2 || listed.GetItems()[0].GetDecoy() {
		t.Errorf("a user lists %v", listed)
	}
	w.ok(lister.Encrypt(ctx, encrypting("real", "m")))
	_, _ = lister.GetClass(ctx, &vaultpb.GetClassRequest{Name: "bait"})
	w.ok(w.admin.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: "bait"}))

	w.ok(user("user").Encrypt(ctx, encrypting("bait", "m")))
	w.ok(user("batch").Batch(ctx, itemsOf(encrypting("real", "m"), encrypting("bait", "m"))))
	w.ok(user("byid").ResolveKey(ctx, &vaultpb.ResolveKeyRequest{Id: seen.GetKey().GetId()}))
	if read, err := user("reader").GetKey(ctx, &vaultpb.GetKeyRequest{Name: "bait"}); err != nil || read.GetKey().GetDecoy() {
		t.Errorf("a user reads %v, %v", read, err)
	}
	restOf(t, w.c, w.c.Issue(fsm.RoleUser, "vault", time.Hour, 0)).ok("POST", "/v1/transit/encrypt/bait", `{"plaintext":"bQ=="}`)
	restOf(t, w.c).call("GET", "/api/v1/keys/bait", "")
	denied := user("denied")
	_, forDecoy := denied.Encrypt(ctx, encrypting("bait", "m"))
	if _, forOther := denied.Encrypt(ctx, encrypting("real", "m")); forDecoy == nil || forDecoy.Error() != forOther.Error() {
		t.Errorf("%v; %v", forDecoy, forOther)
	}
	var want []string
	for _, name := range []string{"user", "batch", "byid", "reader", "vault", "", "denied"} {
		want = append(want, "decoy-touched "+name+" bait")
	}
	w.raises(want...)
}

func TestOnlyOverseersWhoDidNotCauseAnEventKnowOfIt(t *testing.T) {
	w := newWatched(t, "n1", "n2")
	w.decoy("pay/bait", "ed25519", "bob")
	ctx := t.Context()
	malCertificate, bobCertificate := w.c.Issue(fsm.RoleAdministrator, "mal", time.Hour, 0), w.c.Issue(fsm.RoleUser, "bob", time.Hour, 0)
	mal, bob := w.c.Client(with(malCertificate)), w.c.Client(with(bobCertificate))
	officer, other := clientAs(w.c, fsm.RoleUser, "olga"), clientAs(w.c, fsm.RoleUser, "otto")
	w.ok(w.admin.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "olga", Actions: []string{"security-officer"}, Path: "pay"}, {Who: "otto", Actions: []string{"security-officer"}, Path: "shop"},
	}}))
	must(t, signs(t, mal, "pay/bait"))
	if read, err := mal.GetKey(ctx, &vaultpb.GetKeyRequest{Name: "pay/bait"}); err != nil || read.GetKey().GetDecoy() {
		t.Errorf("the administrator who has touched it reads %v, %v", read, err)
	}
	event := w.raises("decoy-touched mal pay/bait")[0]
	absent := acknowledge(t, mal, &vaultpb.Alert{Event: &vaultpb.AlertEvent{Id: "0"}})
	for name, as := range map[string]*client.Client{"the cause": mal, "a user": bob, "another team's officer": other} {
		err := acknowledge(t, as, event)
		if lines, _ := w.events(as); len(lines) > 0 || kind.Of(err) != kind.Denied || err.Error() != absent.Error() {
			t.Errorf("%s sees %q, and acknowledges: %v", name, lines, err)
		}
	}
	if err := acknowledge(t, w.auditor, event); kind.Of(err) != kind.Denied {
		t.Errorf("an auditor acknowledges: %v", err)
	}
	if own, scraper := w.criticalEventsInMetrics(malCertificate), w.criticalEventsInMetrics(bobCertificate); own != "0" || scraper != "1" {
		t.Errorf("the metrics count %q for the cause, and %q for a scraper", own, scraper)
	}
	must(t, acknowledge(t, officer, event))
	w.raises()
	must(t, signs(t, mal, "pay/bait"))
	if again := w.raises("decoy-touched mal pay/bait")[0]; again.GetEvent().GetId() == event.GetEvent().GetId() {
		t.Error("a repeat after the acknowledgement has the old id")
	}
	log, err := mal.ListEvents(ctx, &vaultpb.ListEventsRequest{})
	if must(t, err); strings.Contains(log.String(), "decoy") {
		t.Errorf("the lifecycle log: %v", log)
	}
}

func TestTheDecoyMarkIsAChangeOfItsOwn(t *testing.T) {
	w := newWatched(t)
	w.key("k", "ed25519", "app")
	_, err := w.admin.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Decoy: new(true), Purpose: new("p")})
	if kind.Of(err) != kind.InvalidArgument {
		t.Errorf("with another change: %v", err)
	}
}
