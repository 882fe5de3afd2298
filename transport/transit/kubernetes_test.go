package transit_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

func TestRevokingAnExpiredCertificateSucceeds(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	others := w.expect(200, "", "owner", "PUT", "pki/servers/issue/web", `{"common_name": "a.example.com"}`)
	w.expect(403, "", "user", "PUT", "pki/servers/revoke", fmt.Sprintf(`{"serial_number": %q}`, others["serial_number"]))
	for _, malformed := range []string{"zz", "", "00"} {
		w.expect(400, "serial_number", "user", "PUT", "pki/servers/revoke", fmt.Sprintf(`{"serial_number": %q}`, malformed))
	}

	web, _ := w.Node("n1").Control.State().Issuers().Of("pki/servers").Template("web")
	w.Propose(fsm.Issue{Template: web.Revision, Issued: fsm.Issued{
		Key: "pki/servers", Version: 1, Serial: "abcd", Template: "web", Names: []string{"dns:a.example.com"},
		NotAfter: fsm.TimeOf(time.Now().Add(-time.Hour)), Certificate: []byte("expired"),
	}})
	const body = `{"serial_number": "ab:cd"}`
	for _, says := range []string{"already expired on", "abcd has already expired"} {
		w.expect(200, says, "owner", "PUT", "pki/servers/revoke", body)
		w.expect(200, says, "user", "PUT", "pki/servers/revoke", body)
		w.expect(403, "", "nobody", "PUT", "pki/servers/revoke", body)
		w.expect(400, "no record of issuing", "owner", "PUT", "pki/root/revoke", body)
		if _, err := w.admin.RevokeIssued(t.Context(), &vaultpb.RevokeIssuedRequest{Name: "pki/servers", Serial: "abcd"}); err == nil {
			t.Error("Conclave's own API succeeds without being asked to")
		}
		w.expect(200, "", "user", "PUT", "pki/servers/issue/web", `{"common_name": "a.example.com"}`) // this forgets it
	}
	w.expect(404, "", "owner", "LIST", "pki/servers/certs/revoked", "")
}

func TestATemplateChoosesTheKeyType(t *testing.T) {
	t.Parallel()
	w := start(t).authorities()
	set := func(ca, keyType, names string, usages ...string) error {
		template := &vaultpb.Template{Name: "web", Names: []string{names}, Usages: usages, KeyType: keyType}
		_, err := w.admin.SetTemplate(t.Context(), &vaultpb.SetTemplateRequest{Name: ca, Template: template})
		return err
	}
	for keyType, want := range map[string][2]string{
		"rsa-2048":   {"BEGIN RSA PRIVATE KEY", `"key_bits":2048,"key_type":"rsa"`},
		"ecdsa-p384": {"BEGIN EC PRIVATE KEY", `"key_bits":384,"key_type":"ec"`},
		"ed25519":    {`"private_key_type":"ed25519"`, `"key_bits":0,"key_type":"ed25519"`},
	} {
		w.must(nil, set("pki/servers", keyType, "dns:*.example.com", "server"))
		w.expect(200, want[0], "user", "PUT", "pki/servers/issue/web", `{"common_name": "a.example.com"}`)
		w.expect(200, want[1], "user", "GET", "pki/servers/roles/web", "")
		w.expect(200, "were ignored", "user", "PUT", "pki/servers/issue/web", `{"common_name": "a.example.com", "key_bits": 521}`)
	}
	if err := set("pki/servers", "rsa", "dns:*.example.com", "server"); kind.Of(err) != kind.InvalidArgument {
		t.Errorf("a key type without a size: %v", err)
	}
	w.must(w.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "ssh", Algorithm: "ed25519", Issues: "ssh"}))
	w.must(nil, set("ssh", "ed25519", "user:deploy"))
	w.expect(200, `"private_key_type":"ssh-ed25519"`, "owner", "PUT", "ssh/issue/web", `{"valid_principals": "deploy"}`)
}

func TestAServiceAccountAfterItsFirstDay(t *testing.T) {
	t.Parallel()
	w, p := start(t).authorities(), oidctest.Start(t)
	trust := func(subject string, renewable time.Duration) error {
		_, err := w.admin.TrustAuthority(t.Context(), &vaultpb.TrustAuthorityRequest{Authority: &vaultpb.ForeignAuthority{
			Name: "k8s", Certificates: [][]byte{p.Certificate().Raw}, MaxLife: durationpb.New(time.Hour),
			Provider: &vaultpb.Provider{Issuer: p.URL, Audience: oidctest.ClientID, SubjectClaim: subject, RenewableFor: durationpb.New(renewable)},
		}})
		return err
	}
	login := func(uid string, renewable bool) []string {
		t.Helper()
		_, text := w.call("nobody", "PUT", "auth/k8s/login", fmt.Sprintf(`{"jwt": %q}`, p.Token(map[string]any{"sub": "web", "uid": uid})))
		var answer struct {
			Auth struct {
				Token     string `json:"client_token"`
				Renewable bool
			}
		}
		if w.must(nil, json.Unmarshal([]byte(text), &answer)); answer.Auth.Token == "" || answer.Auth.Renewable != renewable {
			t.Fatal(text)
		}
		return []string{"X-Vault-Token", answer.Auth.Token}
	}
	issue := func(code int, says string, session []string) {
		t.Helper()
		w.expect(code, says, "nobody", "PUT", "pki/servers/issue/web", `{"common_name": "a.example.com"}`, session...)
	}
	w.must(nil, trust("uid", 0))
	grant := &vaultpb.Grant{Who: "k8s/web", Actions: []string{"issue"}, Path: "pki/servers"}
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}}))
	first := login("1", false)
	issue(200, "", first)
	w.expect(200, `"renewable":false`, "nobody", "PUT", "auth/token/renew-self", "", first...)
	recreated := login("2", false)
	issue(403, "deleted and recreated", recreated)
	w.expect(403, "--subject-claim sub", "nobody", "PUT", "transit/encrypt/k", `{"plaintext": ""}`, recreated...)

	if err := trust("", 0); kind.Of(err) != kind.AlreadyExists || !strings.Contains(err.Error(), "--subject-claim sub") {
		t.Errorf("without a subject claim: %v", err)
	}
	w.must(nil, trust("sub", 24*time.Hour))
	for _, uid := range []string{"2", "3"} {
		session := login(uid, true)
		issue(200, "", session)
		w.expect(200, `"renewable":true`, "nobody", "PUT", "auth/token/renew-self", `{"increment": 0}`, session...)
		w.expect(200, `"explicit_max_ttl":86400`, "nobody", "GET", "auth/token/lookup-self", "", session...)
	}
}
