package oidc

import (
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/oidc/oidctest"
)

// TestKeysFollowTheProvider through a rotation and an outage, by a clock that the test sets.
func TestKeysFollowTheProvider(t *testing.T) {
	p, now := oidctest.Start(t), time.Hour
	client, err := HTTPClient([][]byte{p.Certificate().Raw})
	if err != nil {
		t.Fatal(err)
	}
	keys := &keySet{issuer: p.URL, client: client, now: func() time.Duration { return now }, turn: semaphore.NewWeighted(1)}
	after := func(d time.Duration, what, token string, good bool) error {
		t.Helper()
		now += d
		_, _, err := keys.verify(t.Context(), token)
		if (err == nil) != good {
			t.Errorf("%s: %v", what, err)
		}
		return err
	}
	first := p.Token(nil)
	_ = after(0, "the first", first, true)
	p.Rotate()
	second := p.Token(nil)
	if _ = after(time.Minute, "a withdrawn key, while the keys are fresh", first, true); p.Fetches.Load() != 1 {
		t.Errorf("%d fetches", p.Fetches.Load())
	}
	_ = after(0, "a new key, at once", second, true)
	p.Rotate()
	third := p.Token(nil)
	now += freshKeys + time.Second
	_ = after(0, "a known key", third, true)
	_ = after(askEvery, "a withdrawn key", second, false)
	p.Away.Store(true)
	_ = after(staleKeys-time.Minute, "a known key in an outage", third, true)
	if err := after(2*time.Minute, "a known key in a long outage", third, false); !errors.Is(err, ErrProvider) {
		t.Error(err)
	}
	p.Away.Store(false)
	_ = after(time.Minute, "afterwards", third, true)

	if keys.client, _ = HTTPClient(nil); keys.client != nil {
		if _, err := keys.fetch(t.Context()); err == nil {
			t.Error("a server that nobody vouches for is believed")
		}
	}
	if _, err := client.Get("http://" + p.Listener.Addr().String()); err == nil {
		t.Error("plain HTTP")
	}
}

var byMail = &fsm.Provider{
	Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "email", GroupsClaim: "realm/roles", Require: []fsm.Label{{Name: "hd", Value: "example.com"}}, FactorAMR: []string{"mfa"}, FactorACR: []string{"gold"},
}

func said(t testing.TB, more string) claims {
	c := claims{}
	const usual = `{"sub":"1","iat":1010,"aud":"conclave","email":"Kim@example.com","email_verified":true,"hd":"example.com"}`
	for _, text := range []string{usual, more} {
		part, err := parseClaims([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		maps.Copy(c, part)
	}
	return c
}

func TestClaims(t *testing.T) {
	for more, want := range map[string]string{
		`{}`: "kim@example.com", `{"email":"kim@maİl.example"}`: "kim@maİl.example", `{"email":"\u212Aim@example.com"}`: "\u212Aim@example.com",
		`{"email_verified":"true"}`: "kim@example.com", `{"email_verified":null,"xms_edov":true}`: "kim@example.com",
	} {
		if open, err := said(t, more).session(byMail); err != nil || open.Name != want {
			t.Errorf("%s: %+v, %v", more, open, err)
		}
	}
	for _, bad := range []string{
		`{"hd":"evil.example"}`, `{"sub":true}`, `{"sub":"a\ud800"}`, `{"events":{}}`, `{"email_verified":false}`, `{"email_verified":null}`,
		`{"email_verified":false,"xms_edov":true}`, `{"aud":["conclave","wiki"],"azp":"wiki"}`,
	} {
		if _, err := said(t, bad).session(byMail); err == nil {
			t.Errorf("accepted: %s", bad)
		}
	}
	for more, counts := range map[string]bool{
		`{"amr":["pwd","mfa"],"auth_time":1000}`: true, `{"acr":"gold","auth_time":1000}`: true, `{"amr":["pwd"],"auth_time":1000}`: false, `{"amr":["mfa"]}`: false, `{"amr":["mfa"],"auth_time":9000}`: false,
	} {
		if open, _ := said(t, more).session(byMail); (open.Session.FactorUntil == fsm.TimeOf(time.Unix(1300, 0))) != counts || !counts && open.Session.FactorUntil != 0 {
			t.Errorf("%s: until %s", more, open.Session.FactorUntil)
		}
	}
}

// FuzzClaims: whatever a provider has signed, a session has a subject and a name.
func FuzzClaims(f *testing.F) {
	f.Add(`{"realm":[{"roles":1}],"auth_time":1e300,"amr":"mfa"}`)
	f.Fuzz(func(t *testing.T, more string) {
		if json.Unmarshal([]byte(more), new(claims)) != nil { // go-oidc refuses it before
			return
		}
		open, err := said(t, more).session(byMail)
		if err == nil && (open.Subject == "" || open.Name == "") {
			t.Errorf("%+v", open)
		}
	})
}

// FuzzKeySet: whatever is accepted is stored in a form that reads back the same, and has only public keys.
func FuzzKeySet(f *testing.F) {
	f.Add(`{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"},{"use":"enc"}]}`)
	f.Add("-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----\n")
	f.Fuzz(func(t *testing.T, file string) {
		set, err := ReadKeySet([]byte(file))
		if err != nil {
			return
		}
		if again, err := ReadKeySet(set); err != nil || string(again) != string(set) {
			t.Errorf("%s reads back as %s, %v", set, again, err)
		}
	})
}

// FuzzOnlyALoginIsRelayed checks that a caller cannot choose the client, the scopes or another grant: the node adds the client secret.
func FuzzOnlyALoginIsRelayed(f *testing.F) {
	provider := &fsm.Provider{ClientSecret: []byte("sealed"), Scopes: []string{"email"}}
	for _, form := range []string{
		"nonce=n&max_age=0&scope=admin&client_id=other",
		"grant_type=authorization_code&code=c&redirect_uri=http%3A%2F%2Flocalhost&code_verifier=v&grant_type=password",
		"grant_type=" + deviceGrant + "&device_code=d&scope=admin&refresh_token=r",
	} {
		if _, err := relayedForm(provider, form); err != nil {
			f.Fatalf("%s: %v", form, err)
		}
		f.Add(form)
	}
	f.Add("grant_type=client_credentials")
	harmless := []string{
		"nonce", "max_age", "acr_values", "code_challenge", "code_challenge_method", "code", "redirect_uri", "code_verifier", "device_code",
	}
	f.Fuzz(func(t *testing.T, form string) {
		kept, _ := relayedForm(provider, form) // a refused form has no parameters
		for name, values := range kept {
			isLogin := name == "grant_type" && (values[0] == codeGrant || values[0] == deviceGrant)
			isOurScope := name == "scope" && values[0] == "openid email"
			if allowed := isLogin || isOurScope || slices.Contains(harmless, name); !allowed || len(values) != 1 {
				t.Errorf("%s is relayed as %q", name, values)
			}
		}
	})
}
