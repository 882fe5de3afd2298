package oidc_test

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/oidc"
)

// directory starts an issuer with the site's keys. Its userinfo endpoint gives each bearer token its answer, which is a status, a
// JSON object or a JWT. Its token endpoint answers with the status or the text that it gets as the code.
func (s site) directory(answers map[string]string) (issuer string, asked *atomic.Int64) {
	asked = new(atomic.Int64)
	return s.serve(func(w http.ResponseWriter, r *http.Request) {
		answer := r.PostFormValue("device_code")
		switch r.URL.Path {
		case "/token":
		case "/device":
			answer = fmt.Sprintf(`{"device_code": "%s %s"}`, r.PostFormValue("code_challenge_method"), r.PostFormValue("code_challenge"))
		case "/userinfo":
			asked.Add(1)
			if answer = answers[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]; answer == "" {
				answer = "401"
			}
		default:
			answer = fmt.Sprintf(`{"issuer": "https://%s", "userinfo_endpoint": "https://%[1]s/userinfo", "token_endpoint": "https://%[1]s/token",
				"device_authorization_endpoint": "https://%[1]s/device"}`, r.Host)
		}
		if status, err := strconv.Atoi(answer); err == nil {
			w.WriteHeader(status)
			return
		} else if strings.HasPrefix(answer, "ey") {
			w.Header().Set("Content-Type", "application/jwt")
		}
		_, _ = fmt.Fprint(w, strings.ReplaceAll(answer, "VERIFIER", r.PostFormValue("code_verifier")))
	}), asked
}

func (s site) loginWith(jwt, access string) (oidc.Session, error) {
	return s.node.Logins.LoginWith(s.Context(), "sso", oidc.Tokens{JWT: jwt, Access: access}, sha256.Sum256([]byte(rand.Text())))
}

func TestUserinfoAddsWhatATokenLacks(t *testing.T) {
	s := newSite(t, 3)
	answers := map[string]string{
		"kim":   `{"sub": "4711", "email": "kim@example.com", "email_verified": true, "realm": {"roles": ["web"]}, "amr": ["mfa"]}`,
		"vague": `{"sub": "4711", "email": "kim@example.com"}`, "lee": `{"sub": "4712"}`, "nobody": `{}`, "away": "502", "page": "<html>",
	}
	issuer, asked := s.directory(answers)
	token := func(claims said) string { claims["iss"] = issuer; return s.p.Token(claims) }
	kim := said{"email": "kim@example.com", "email_verified": true, "realm": said{"roles": []string{"web"}}}
	answers["signed"] = token(kim)
	kim["aud"] = "wiki"
	answers["wiki"] = token(kim)
	settings := fsm.Provider{Issuer: issuer, JWKS: s.keySet(), IdentityClaim: "email", GroupsClaim: "realm/roles"}
	s.expect(s.trust(settings, oidc.Credentials{}), "")
	_, err := s.loginWith(token(said{}), "kim")
	s.expect(err, "--userinfo")
	settings.Userinfo = true
	s.expect(s.trust(settings, oidc.Credentials{}), "")
	_, err = s.loginWith(token(said{"email": "kim@example.com", "email_verified": true, "realm": said{"roles": []string{}}}), "kim")
	if err != nil || asked.Load() != 0 {
		t.Fatalf("without the setting, or for a complete token, the endpoint was asked %d times: %v", asked.Load(), err)
	}
	hash := sha256.Sum256([]byte("kim"))
	atHash := base64.RawURLEncoding.EncodeToString(hash[:16])
	for _, row := range []struct {
		claims                 said
		access, group, refusal string
	}{
		{said{"auth_time": 1e9}, "kim", "web", ""},
		{said{"at_hash": atHash, "realm": said{"name": "corp"}}, "kim", "web", ""},
		{said{"realm": said{"roles": []string{"ops"}}}, "kim", "ops", ""},
		{said{"email": "Kim@example.com"}, "kim", "web", ""},
		{said{}, "signed", "web", ""},
		{said{}, "wiki", "", "another issuer or client"},
		{said{}, "lee", "", "another user"},
		{said{}, "nobody", "", "another user"},
		{said{}, "expired", "", "refuses the access token (status 401)"},
		{said{}, "two\nlines", "", "refuses the access token"},
		{said{}, "page", "", "did not return a JSON object"},
		{said{"at_hash": atHash}, "signed", "", "at_hash"},
		{said{"email": "boss@example.com"}, "kim", "", "no claim email_verified"},
		{said{"email_verified": true}, "vague", "", "no claim email_verified"},
	} {
		got, err := s.loginWith(token(row.claims), row.access)
		s.expect(err, row.refusal)
		if err == nil && (!slices.Equal(got.Session().Groups, []string{row.group}) || got.Session().FactorUntil != 0) {
			t.Errorf("%v with %s: %+v", row.claims, row.access, got.Session())
		}
	}
	if _, err := s.loginWith(token(said{}), "away"); !errors.Is(err, oidc.ErrUserinfo) {
		t.Errorf("an outage: %v", err)
	}

	// A program has only a JWT.
	jwt := token(said{"email": "kim@example.com", "email_verified": true})
	if got, err := s.loginWith(jwt, ""); err != nil || len(got.Warnings) != 2 || !got.Session().GroupsUnknown {
		t.Errorf("with an ID token: %q, %v", got.Warnings, err)
	}
	answers[jwt] = answers["kim"]
	if got, err := s.loginWith(jwt, ""); err != nil || len(got.Session().Groups) != 1 {
		t.Errorf("with an access token: %q, %v", got.Warnings, err)
	}
}

func TestUserinfoNeedsAnEndpoint(t *testing.T) {
	s := newSite(t, 3)
	issuer := s.serve(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, `{"issuer": "https://%s"}`, r.Host)
	})
	s.expect(s.trust(fsm.Provider{Issuer: issuer, JWKS: s.keySet(), Userinfo: true}, oidc.Credentials{}), "no userinfo_endpoint")
}

func TestARelayedDeviceFlow(t *testing.T) {
	s := newSite(t, 3)
	issuer, _ := s.directory(map[string]string{"of-the-client": `{"sub": "4711", "groups": ["web"]}`})
	settings := fsm.Provider{Issuer: issuer, JWKS: s.keySet(), GroupsClaim: "groups", Userinfo: true}
	s.expect(s.trust(settings, oidc.Credentials{ClientSecret: []byte("s3cret")}), "")
	const poll = "grant_type=urn:ietf:params:oauth:grant-type:device_code&code_verifier=proof&device_code="
	for form, want := range map[string]string{
		"code_challenge_method=S256&code_challenge=hash": "S256 hash", poll + `{"id_token":"VERIFIER"}`: "proof",
		poll + "429": "slow_down", poll + "502": "temporarily_unavailable",
	} {
		if got, err := s.node.Logins.Relay(t.Context(), "sso", form); err != nil || !strings.Contains(got.JSON, want) {
			t.Errorf("%s: %+v, %v", form, got, err)
		}
	}

	jwt := s.p.Token(said{"iss": issuer})
	answer, err := s.node.Logins.Relay(t.Context(), "sso", poll+`{"id_token":"`+jwt+`","access_token":"of-the-client"}`)
	s.expect(err, "")
	var issued struct {
		Access string `json:"access_token"`
	}
	s.expect(json.Unmarshal([]byte(answer.JSON), &issued), "")
	if raw, _ := base64.RawURLEncoding.DecodeString(issued.Access); strings.Contains(string(raw)+answer.JSON, "of-the-client") {
		t.Error("the caller gets the access token")
	}
	if got, err := s.loginWith(jwt, issued.Access); err != nil || len(got.Session().Groups) != 1 {
		t.Errorf("%q, %v", got.Warnings, err)
	}
	_, err = s.loginWith(s.p.Token(said{"iss": issuer, "jti": "another"}), issued.Access)
	s.expect(err, "RelayLogin")
	_, err = s.loginWith(jwt, "of-the-client")
	s.expect(err, "RelayLogin")
}
