package console_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/console"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// loginStub is a console whose cluster and provider accept every login, so that only the console's own checks refuse one.
// Browsers reach it without a network, so it also works in virtual time.
type loginStub struct {
	grpc.ClientConnInterface
	console   *console.Console
	provider  *vaultpb.GetProviderReply // nil: the cluster has none
	secret    []byte
	secretErr error
	broken    atomic.Bool // the provider's discovery fails
}

// newLoginStub starts a provider whose login page has the given scheme. The provider accepts only the code "good".
func newLoginStub(t *testing.T, scheme string) *loginStub {
	s := &loginStub{secret: make([]byte, 32)}
	provider := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/.well-known/openid-configuration" && !s.broken.Load():
			const format = `{"issuer":"https://%s", "token_endpoint":"https://%[1]s/token", "authorization_endpoint":"%s://%[1]s"}`
			_, _ = fmt.Fprintf(w, format, r.Host, scheme)
		case r.FormValue("code") == "good":
			_, _ = fmt.Fprint(w, `{"access_token":"a", "id_token":"i"}`)
		default:
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(provider.Close)
	s.provider = &vaultpb.GetProviderReply{Name: "sso", Issuer: provider.URL}
	s.provider.Certificates = [][]byte{provider.Certificate().Raw}
	s.console = console.New(s, console.Node{
		Secret:      func(string) ([]byte, error) { return s.secret, s.secretErr },
		Certificate: func(context.Context) string { return "" },
	})
	return s
}

// Invoke implements grpc.ClientConnInterface.
func (s *loginStub) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	switch reply := reply.(type) {
	case *vaultpb.GetProviderReply:
		if s.provider == nil {
			return kind.New(kind.NotFound, "there is no such provider", nil)
		}
		proto.Merge(reply, s.provider)
	case *vaultpb.GetSelfReply:
		reply.Who = "sso/kim"
	}
	return nil
}

// RoundTrip implements http.RoundTripper.
func (s *loginStub) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	s.console.ServeHTTP(w, r.Clone(r.Context()))
	response := w.Result()
	response.Request = r
	return response, nil
}

// browser returns a visitor that follows no redirect.
func (s *loginStub) browser(t *testing.T) *visitor {
	return &visitor{TB: t, base: "https://vault.test" + console.Prefix, Client: &http.Client{
		Transport: s, Jar: must(cookiejar.New(nil)),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// hasSession reports whether the console finds a token in the browser's cookies.
func (s *loginStub) hasSession(v *visitor) bool {
	r := httptest.NewRequest(http.MethodGet, v.base, nil)
	for _, cookie := range v.Jar.Cookies(r.URL) {
		r.AddCookie(cookie)
	}
	return s.console.Authorization(r) != nil
}

// beginLogin returns the address to which the provider sends the browser back.
func (v *visitor) beginLogin() string {
	return "login/callback?code=good&state=" + must(v.post("login/provider").last.Location()).Query().Get("state")
}

// truncateCookies damages the cookies that the last response has set.
func (v *visitor) truncateCookies() {
	for _, cookie := range v.last.Cookies() {
		cookie.Value = cookie.Value[:len(cookie.Value)/2]
		v.Jar.SetCookies(must(url.Parse(v.base)), []*http.Cookie{cookie})
	}
}

func TestALoginEndsOnlyInTheBrowserThatBeganIt(t *testing.T) {
	s := newLoginStub(t, "https")
	const elsewhere = "did not begin in this browser"
	for _, c := range []struct {
		name, refusal string
		callback      func(*visitor) string
	}{
		{"its own state", "", (*visitor).beginLogin},
		{"another browser's state", elsewhere, func(v *visitor) string { v.beginLogin(); return s.browser(t).beginLogin() }},
		{"no state", elsewhere, func(v *visitor) string { v.beginLogin(); return "login/callback?code=good" }},
		{"no cookie", elsewhere, func(*visitor) string { return s.browser(t).beginLogin() }},
		{"neither state nor cookie", elsewhere, func(*visitor) string { return "login/callback?code=good" }},
		{"a forged cookie and no state", elsewhere, func(v *visitor) string {
			v.beginLogin()
			v.truncateCookies()
			return "login/callback?code=good"
		}},
		{"the provider's refusal", "says access_denied", func(v *visitor) string {
			return v.beginLogin() + "&error=access_denied"
		}},
		{"a wrong code", "gave no token", func(v *visitor) string { return strings.Replace(v.beginLogin(), "good", "bad", 1) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := s.browser(t)
			v.get(c.callback(v)).says(c.refusal)
			if got := s.hasSession(v); got != (c.refusal == "") {
				t.Errorf("the browser has a session: %t", got)
			}
		})
	}
}

func TestEveryCookieExpires(t *testing.T) {
	for _, c := range []struct {
		name   string
		life   time.Duration
		before int // how many steps of the login come before the wait
	}{
		{"at the provider", 10 * time.Minute, 0},
		{"before the second factor", 10 * time.Minute, 1},
		{"logged in", 8 * time.Hour, 2},
	} {
		for age, valid := range map[time.Duration]bool{c.life - time.Second: true, c.life: false} {
			s := newLoginStub(t, "https")
			synctest.Test(t, func(t *testing.T) {
				v := s.browser(t)
				steps := []string{v.beginLogin(), "login/factor"}
				for _, step := range steps[:c.before] {
					v.get(step)
				}
				time.Sleep(age) // in virtual time
				for _, step := range steps[c.before:] {
					v.get(step)
				}
				if got := s.hasSession(v); got != valid {
					t.Errorf("%s for %s: the browser has a session: %t", c.name, age, got)
				}
			})
		}
	}
}

func TestACookieNeedsTheClustersSecret(t *testing.T) {
	for name, spoil := range map[string]func(*loginStub, *visitor){
		"another secret":     func(s *loginStub, _ *visitor) { s.secret[0]++ },
		"a malformed secret": func(s *loginStub, _ *visitor) { s.secret = nil },
		"no secret":          func(s *loginStub, _ *visitor) { s.secretErr = errors.New("no secret") },
		"a truncated cookie": func(_ *loginStub, v *visitor) { v.truncateCookies() },
	} {
		s := newLoginStub(t, "https")
		v := s.browser(t)
		if !s.hasSession(v.get(v.beginLogin())) {
			t.Fatal("the login failed")
		}
		spoil(s, v)
		if s.hasSession(v) {
			t.Errorf("%s: the session is still accepted", name)
		}
	}
}

func TestWhatKeepsALoginFromBeginning(t *testing.T) {
	for name, c := range map[string]struct {
		scheme, refusal string
		spoil           func(*loginStub)
	}{
		"nothing":                  {},
		"a login page without TLS": {scheme: "http", refusal: "does not answer this node"},
		"no provider":              {refusal: "no such provider", spoil: func(s *loginStub) { s.provider = nil }},
		"a failed discovery":       {refusal: "does not answer this node", spoil: func(s *loginStub) { s.broken.Store(true) }},
		"a malformed CA":           {refusal: "cannot be read", spoil: func(s *loginStub) { s.provider.Certificates[0] = nil }},
		"no secret":                {refusal: "did not work", spoil: func(s *loginStub) { s.secretErr = errors.New("no secret") }},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLoginStub(t, cmp.Or(c.scheme, "https"))
			if c.spoil != nil {
				c.spoil(s)
			}
			answer := s.browser(t).post("login/provider").says(c.refusal).last
			begins := c.refusal == ""
			if (answer.StatusCode == http.StatusSeeOther) != begins || (len(answer.Cookies()) > 0) != begins {
				t.Errorf("status %d with the cookies %v", answer.StatusCode, answer.Cookies())
			}
		})
	}
}

func TestDiscoveryIsRepeatedAtALimitedRate(t *testing.T) {
	s := newLoginStub(t, "https")
	synctest.Test(t, func(t *testing.T) {
		v := s.browser(t)
		v.beginLogin()
		s.broken.Store(true)
		v.beginLogin()
		time.Sleep(6 * time.Minute) // in virtual time
		for range 30 {
			v.post("login/provider").says("does not answer this node")
		}
		v.post("login/provider").says("many logins come from your address")
	})
}
