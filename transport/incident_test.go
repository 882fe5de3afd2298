package transport_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func clientAs(c *transporttest.Cluster, role fsm.Role, name string) *client.Client {
	certificate := c.Issue(role, name, time.Hour, 0)
	return c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
}

func TestAnIncidentIsAnalysedWithTheCallersRights(t *testing.T) {
	c := transporttest.Start(t)
	admin, kim := c.Client(nil), clientAs(c, fsm.RoleUser, "kim")
	_, err := admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "pay/k", Algorithm: "ed25519", Labels: usersAre("kim")})
	must(t, err)
	_, err = kim.Sign(t.Context(), &vaultpb.SignRequest{Name: "pay/k", Data: []byte("m")})
	must(t, err)
	ask := &vaultpb.AnalyseIncidentRequest{Key: "pay/k"}
	var full *vaultpb.AnalyseIncidentReply
	for deadline := time.Now().Add(20 * time.Second); len(full.GetUses()) == 0; {
		if full, err = admin.AnalyseIncident(t.Context(), ask); err != nil || time.Now().After(deadline) {
			t.Fatalf("the use is not listed: %v, %v", full, err)
		}
	}
	var steps []string
	for _, s := range full.GetSteps() {
		steps = append(steps, s.GetStep()+": "+s.GetState())
	}
	const want = "suspend: to do, record: to do, rotate: to do, refuse: yours, revoke: yours, publish: yours"
	if strings.Join(steps, ", ") != want {
		t.Errorf("steps %q, want %s", steps, want)
	}
	kimCan := slices.ContainsFunc(full.GetCan(), func(h *vaultpb.Holder) bool { return h.GetWho() == "kim" })
	if !kimCan || full.GetAction() != "sign" || len(full.GetUnknown()) > 0 {
		t.Errorf("an administrator gets %v", full)
	}

	own, err := kim.AnalyseIncident(t.Context(), ask)
	must(t, err)
	if unknown := strings.Join(own.GetUnknown(), "\n"); len(own.GetUses())+len(own.GetCan()) > 0 ||
		!strings.Contains(unknown, "who used it: ") || !strings.Contains(unknown, "who can sign: ") {
		t.Errorf("a user of the key gets %v", own)
	}
	if _, err := clientAs(c, fsm.RoleUser, "eve").AnalyseIncident(t.Context(), ask); kind.Of(err) != kind.Denied {
		t.Errorf("another user gets %v", err)
	}
	if answer := restOf(t, c, c.AdminCertificate).ok(http.MethodGet, "/api/v1/access:incident?key=pay/k", ""); answer["action"] != "sign" {
		t.Errorf("REST answers %v", answer)
	}
}

func TestADismissalListsWhatRemainsAndItsReadsAreRecorded(t *testing.T) {
	c := transporttest.Start(t)
	admin, bob, auditor := c.Client(nil), clientAs(c, fsm.RoleAdministrator, "bob"), clientAs(c, fsm.RoleAuditor, "eve")
	user := clientAs(c, fsm.RoleUser, "bob")
	_, token, err := bob.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Role: "user", Name: "job"})
	must(t, err)
	must(t, grantSigning(t, subject{admin: bob, key: "pay"}, "job", false))
	must(t, grantSigning(t, subject{admin: admin, key: "other"}, "job", false))

	ask := &vaultpb.AnalyseDismissalRequest{Role: "administrator", Name: "administrator/bob"}
	left, err := auditor.AnalyseDismissal(t.Context(), ask)
	must(t, err)
	var kinds []string
	for _, one := range left.GetItems() {
		kinds = append(kinds, one.GetKind())
	}
	if fmt.Sprint(kinds) != "[namesake token grant]" || left.GetItems()[1].GetIds()[0] != token.GetToken().GetId() {
		t.Errorf("an auditor gets %v", left)
	}
	if _, err := user.AnalyseDismissal(t.Context(), ask); kind.Of(err) != kind.Denied {
		t.Errorf("a user gets %v", err)
	}
	r := restOf(t, c, c.AdminCertificate)
	if code, _, answer := r.call(http.MethodGet, "/api/v1/access:dismissal?role=administrator&name=bbo", ""); code != http.StatusNotFound {
		t.Errorf("for an unknown name REST answers %d %v", code, answer)
	}
	for deadline, read := time.Now().Add(20*time.Second), map[string]bool{}; !read["certificate.list"] || !read[string(fsm.ReadTokens)]; {
		reads, err := admin.ListUses(t.Context(), &vaultpb.ListUsesRequest{Reads: true, Actor: "auditor/eve"})
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("the auditor's recorded reads are %v: %v", read, err)
		}
		for _, one := range reads.GetItems() {
			read[one.GetAction()] = true
		}
	}
}
