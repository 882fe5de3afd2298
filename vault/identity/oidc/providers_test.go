package oidc_test

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// said are a token's claims, which are any JSON.
type said = map[string]any

// site is a cluster and a provider, which the cluster calls sso.
type site struct {
	*testing.T
	c    *vaulttest.Cluster
	node *vaulttest.Node
	p    *oidctest.Provider
}

func newSite(t *testing.T, level uint32) site {
	c := vaulttest.StartAtLevel(t, level, "n1")
	return site{t, c, c.Node("n1"), oidctest.Start(t)}
}

func (s site) trustAs(id fsm.RequestID, p fsm.Provider, given oidc.Credentials) error {
	if p.Audience = oidctest.ClientID; p.Issuer == "" {
		p.Issuer = s.p.URL
	}
	a := fsm.ForeignAuthority{Name: "sso", Certificates: [][]byte{s.p.Certificate().Raw}, Provider: &p}
	_, err := s.node.Logins.Trust(s.Context(), s.c.Admin, id, fsm.TrustAuthority{Authority: a}, given)
	return err
}

func (s site) trust(p fsm.Provider, given oidc.Credentials) error {
	return s.trustAs(vaulttest.Request(), p, given)
}

func (s site) login(claims said) (oidc.Session, error) {
	return s.node.Logins.Login(s.Context(), "sso", s.p.Token(claims), sha256.Sum256([]byte(rand.Text())))
}

func (s site) grant(who fsm.Who, deny bool) {
	s.c.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: fsm.Rule{Who: who, Actions: []string{"key.sign"}, Scope: "web", Deny: deny}}}})
}

// expect demands an error with these words, or none.
func (s site) expect(err error, words string) {
	s.Helper()
	if (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
		s.Fatalf("got %v, want %q", err, words)
	}
}

func (s site) answers(claims said, words string) oidc.Session {
	s.Helper()
	session, err := s.login(claims)
	s.expect(err, words)
	return session
}

func (s site) keySet() []byte {
	key := jose.JSONWebKey{Key: s.p.SigningKey().Public()}
	set, err := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{key}})
	s.expect(err, "")
	return set
}

// serve starts a server with the same certificate as the provider's.
func (s site) serve(handler http.HandlerFunc) string {
	server := httptest.NewTLSServer(handler)
	s.Cleanup(server.Close)
	return server.URL
}

func TestGroupsAreKeptOrReported(t *testing.T) {
	groups := said{"groups": []any{"web", "Key Admins", "ops ", "a\nb", strings.Repeat("x", 256), 7, said{}, "web"}}
	for level, want := range map[uint32][]string{1: {"7", "web"}, 2: {"7", "Key Admins", "web"}} {
		s := newSite(t, level)
		s.expect(s.trust(fsm.Provider{GroupsClaim: "groups"}, oidc.Credentials{}), "")
		session := s.answers(groups, "")
		if got := session.Session().Groups; !slices.Equal(got, want) || len(got)+len(session.Warnings) != 7 {
			t.Errorf("level %d: groups %q, warnings %q", level, got, session.Warnings)
		}
		s.answers(said{"_claim_names": said{"groups": "src1"}, "_claim_sources": said{"src1": said{}}}, "too many")
		s.answers(said{"hasgroups": true}, "too many")
		s.grant("@sso/OPS", true)
		s.answers(groups, "a deny names @sso/ops")
	}
}

func TestANestedClaimInAnotherNotationIsExplained(t *testing.T) {
	s := newSite(t, 2)
	token := said{"realm_access": said{"roles": []any{"web"}}, "kubernetes.io": said{"pod": said{"name": "front"}}}
	for written, meant := range map[string]string{
		"realm_access.roles": "realm_access/roles", "/realm_access/roles": "realm_access/roles",
		"kubernetes.io.pod.name": "kubernetes.io/pod/name", "kubernetes.io/pod.name": "kubernetes.io/pod/name",
	} {
		s.expect(s.trust(fsm.Provider{GroupsClaim: written}, oidc.Credentials{}), "")
		if got := s.answers(token, ""); len(got.Session().Groups) != 0 || !strings.Contains(strings.Join(got.Warnings, "\n"), meant) {
			t.Errorf("%s: groups %q, warnings %q", written, got.Session().Groups, got.Warnings)
		}
		if got := s.answers(said{"realm_access": said{}}, ""); len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "did not send") {
			t.Errorf("%s: a person without the claim is told %q", written, got.Warnings)
		}
		s.expect(s.trust(fsm.Provider{Require: []fsm.Label{{Name: written, Value: "web"}}}, oidc.Credentials{}), "")
		s.answers(token, meant)
	}
	s = newSite(t, 2)
	s.expect(s.trust(fsm.Provider{IdentityClaim: "kubernetes.io.pod.name"}, oidc.Credentials{}), "")
	s.answers(token, "kubernetes.io/pod/name")
}

func TestAMissingGroupsClaim(t *testing.T) {
	s := newSite(t, 2)
	s.expect(s.trust(fsm.Provider{GroupsClaim: "groups"}, oidc.Credentials{}), "")
	known := func(session oidc.Session) error {
		id := fsm.ActorOf(s.c.ID, session.Role, session.Name)
		return s.node.Control.Known(policy.Principal{ID: id, Credential: session.Credential, Factors: policy.FactorToken})
	}
	without, empty := s.answers(nil, ""), s.answers(said{"groups": []string{}}, "")
	if len(without.Warnings) != 1 || !strings.Contains(without.Warnings[0], "did not send the claim groups") || len(empty.Warnings) != 0 {
		t.Errorf("without the claim: %q; with an empty one: %q", without.Warnings, empty.Warnings)
	}
	s.expect(known(without), "")
	s.grant("@sso/interns", true)
	const refusal = "a deny names a group of sso"
	s.expect(known(without), "")
	s.expect(known(empty), "")
	for _, claims := range []said{nil, {"groups": nil}, {"groups": said{"interns": true}}} {
		s.answers(claims, refusal)
	}

	s = newSite(t, fsm.ScopedDenyLevel)
	s.expect(s.trust(fsm.Provider{GroupsClaim: "groups"}, oidc.Credentials{}), "")
	s.grant("@sso/interns", true)
	for _, claims := range []said{nil, {"groups": nil}, {"groups": said{"interns": true}}} {
		got := s.answers(claims, "")
		if !got.Session().GroupsUnknown || !strings.Contains(strings.Join(got.Warnings, "\n"), "deny rules for all groups") {
			t.Errorf("%v: session %+v, warnings %q", claims, got.Session(), got.Warnings)
		}
	}

	s = newSite(t, 1)
	s.expect(s.trust(fsm.Provider{GroupsClaim: "groups"}, oidc.Credentials{}), "")
	s.answers(nil, "conclave level raise")
}

func TestAuthorizedPartiesAndUnverifiedAddresses(t *testing.T) {
	s := newSite(t, 2)
	both := said{"aud": []string{oidctest.ClientID, "account"}, "azp": "nightly"}
	for _, row := range []struct {
		p       fsm.Provider
		claims  said
		refusal string
	}{
		{fsm.Provider{}, both, "--authorized-party"},
		{fsm.Provider{}, said{"azp": "nightly"}, ""},
		{fsm.Provider{Require: []fsm.Label{{Name: "azp", Value: "nightly"}}}, both, ""},
		{fsm.Provider{Parties: []string{"nightly"}}, both, ""},
		{fsm.Provider{Parties: []string{"nightly"}}, said{"azp": "wiki"}, "another client"},
		{fsm.Provider{Parties: []string{"nightly"}}, said{"aud": "account", "azp": "nightly"}, "expected audience"},
		{fsm.Provider{IdentityClaim: "email"}, said{"email": "a@example.com"}, "--trust-email"},
		{fsm.Provider{IdentityClaim: "email", TrustEmail: true}, said{"email": "a@example.com"}, ""},
		{fsm.Provider{IdentityClaim: "email", TrustEmail: true}, said{"email": "a@example.com", "email_verified": false}, "not verified"},
	} {
		s.expect(s.trust(row.p, oidc.Credentials{}), "")
		s.answers(row.claims, row.refusal)
	}
}

func TestAJobOnASecondBranchIsToldTheSetting(t *testing.T) {
	job := func(branch string) said {
		return said{"sub": "repo:acme/app:ref:refs/heads/" + branch, "repository": "acme/app", "repository_id": "74", "ref": branch}
	}
	for _, identity := range []string{"sub", "repository"} {
		s := newSite(t, 2)
		s.expect(s.trust(fsm.Provider{IdentityClaim: identity}, oidc.Credentials{}), "")
		s.grant(fsm.Who(s.answers(job("main"), "").Name), false)
		if warnings := s.answers(job("main"), "").Warnings; len(warnings) != 0 {
			t.Errorf("the job with the grant is told %q", warnings)
		}
		if warnings := s.answers(job("dev"), "").Warnings; len(warnings) != 1 || !strings.Contains(warnings[0], "--subject-claim repository_id") {
			t.Errorf("by %s, the second branch is told %q", identity, warnings)
		}
	}
}

func TestAGrantInAnotherCaseIsPointedOut(t *testing.T) {
	s := newSite(t, 2)
	s.expect(s.trust(fsm.Provider{}, oidc.Credentials{}), "")
	s.grant("sso/kim.lee", false)
	if warnings := s.answers(said{"sub": "Kim.Lee"}, "").Warnings; len(warnings) != 1 || !strings.Contains(warnings[0], "spelling") {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestSourcesOfKeys(t *testing.T) {
	s := newSite(t, 2)
	const inside = "https://kubernetes.invalid"
	api := s.serve(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer reader":
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Path == "/openid/v1/jwks":
			_, _ = w.Write(s.keySet())
		default:
			_, _ = fmt.Fprintf(w, `{"issuer": "https://%s", "jwks_uri": "https://%[1]s/openid/v1/jwks"}`, r.Host)
		}
	})
	reader := oidc.Credentials{DiscoveryToken: []byte("reader")}
	s.expect(s.trust(fsm.Provider{Issuer: api}, oidc.Credentials{}), "--discovery-token-file")
	s.expect(s.trust(fsm.Provider{Issuer: api + "/"}, reader), "discovery names the issuer")
	s.expect(s.trust(fsm.Provider{Issuer: api}, reader), "")
	s.answers(said{"iss": api}, "")

	s.c = vaulttest.StartAtLevel(t, 2, "n1") // a name keeps its issuer
	s.node = s.c.Node("n1")
	s.expect(s.trust(fsm.Provider{Issuer: inside, JWKSURL: api + "/other"}, reader), "not a JSON Web Key Set")
	s.expect(s.trust(fsm.Provider{Issuer: inside, JWKSURL: api + "/openid/v1/jwks"}, reader), "")
	s.answers(said{"iss": inside}, "")
	s.answers(said{"iss": api}, "different provider")

	public, err := x509.MarshalPKIXPublicKey(s.p.SigningKey().Public())
	s.expect(err, "")
	asPEM := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})
	for _, file := range [][]byte{s.keySet(), append([]byte("\ufeff"), s.keySet()...), bytes.ReplaceAll(asPEM, []byte("\n"), []byte("\r\n"))} {
		s.expect(s.trust(fsm.Provider{Issuer: inside, JWKS: file}, oidc.Credentials{}), "")
		s.answers(said{"iss": inside}, "")
	}
	private, err := json.Marshal(jose.JSONWebKey{Key: s.p.SigningKey()})
	s.expect(err, "")
	for file, refusal := range map[string]string{
		string(private): "private", `{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`: "secret key", `{"keys":[]}`: "no signing key",
		`{"keys":[{"kty":"RSA"}]}`: "key 1", "hello": "no signing key", `{"keys":`: "not valid JSON",
	} {
		s.expect(s.trust(fsm.Provider{Issuer: inside, JWKS: []byte(file)}, oidc.Credentials{}), refusal)
	}
	s.p.Rotate()
	s.answers(said{"iss": inside}, "--jwks-file")
}

func TestRelayKeepsTheSecretAndTheAccessToken(t *testing.T) {
	const secret = "s3+cr/et-of-the-client"
	given := oidc.Credentials{ClientSecret: []byte(secret)}
	for name, knows := range map[string]func(*http.Request) bool{
		"form":      func(r *http.Request) bool { return r.PostFormValue("client_secret") == secret },
		"header":    func(r *http.Request) bool { _, shown, _ := r.BasicAuth(); return shown == url.QueryEscape(secret) },
		"unescaped": func(r *http.Request) bool { _, shown, _ := r.BasicAuth(); return shown == secret },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 2)
			issuer := s.serve(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.Method == http.MethodGet:
					_, _ = fmt.Fprintf(w, `{"issuer": "https://%s", "token_endpoint": "https://%[1]s/token"}`, r.Host)
				case !knows(r):
					w.WriteHeader(http.StatusUnauthorized)
				case r.PostFormValue("code") != "good" || r.PostForm.Has("scope"):
					w.WriteHeader(http.StatusBadRequest)
					_, _ = fmt.Fprintf(w, `{"error": "invalid_grant", "error_description": "you sent %s"}`, secret)
				default:
					_, _ = fmt.Fprint(w, `{"id_token": "id", "access_token": "access", "refresh_token": "refresh"}`)
				}
			})
			id := vaulttest.Request()
			for range 2 { // a retry is the same request
				s.expect(s.trustAs(id, fsm.Provider{Issuer: issuer, JWKS: s.keySet()}, given), "")
			}
			if stored := s.node.Control.State().Foreign().Authority("sso").Provider.ClientSecret; bytes.Contains(stored, []byte(secret)) {
				t.Error("the state has the secret in clear")
			}
			const redeem = "grant_type=authorization_code&redirect_uri=r&code_verifier=v&scope=admin&code="
			for form, want := range map[string]oidc.Answer{
				redeem + "good": {JSON: `{"id_token":"id"}`}, redeem + "bad": {JSON: `{"error":"invalid_grant"}`, Refused: true},
			} {
				if got, err := s.node.Logins.Relay(t.Context(), "sso", form); got != want || err != nil {
					t.Errorf("%s: %+v, %v", form, got, err)
				}
			}
			for _, form := range []string{"grant_type=client_credentials", "grant_type=authorization_code&code=good&redirect_uri=r", "%"} {
				if _, err := s.node.Logins.Relay(t.Context(), "sso", form); !errors.Is(err, control.ErrInvalid) {
					t.Errorf("%s: %v", form, err)
				}
			}
		})
	}
	s := newSite(t, 1)
	s.expect(s.trust(fsm.Provider{}, given), "a client secret needs feature level 2")
}
