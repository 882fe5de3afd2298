package access

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/oauth2"

	"github.com/conclave-vault/conclave/transport/kind"
)

// deviceProvider answers the device flow without a network. Its polls fail as listed, and then succeed.
type deviceProvider struct {
	refusesPKCE bool // else it demands PKCE
	failures    []string
	challenge   string
}

func (p *deviceProvider) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	answer := func(status int, body string) (*http.Response, error) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_, _ = w.WriteString(body)
		return w.Result(), nil
	}
	switch {
	case r.Method == http.MethodGet:
		return answer(200, `{"issuer": "https://id.invalid", "token_endpoint": "https://id.invalid/token",
			"device_authorization_endpoint": "https://id.invalid/device"}`)
	case r.URL.Path == "/device" && (r.PostFormValue("code_challenge_method") == "S256") == p.refusesPKCE:
		return answer(400, `{"error": "invalid_request"}`)
	case r.URL.Path == "/device":
		p.challenge = r.PostFormValue("code_challenge")
		return answer(200, `{"device_code": "d", "user_code": "U", "expires_in": 300, "interval": 1}`)
	case p.refusesPKCE == (r.PostFormValue("code_verifier") != ""),
		!p.refusesPKCE && oauth2.S256ChallengeFromVerifier(r.PostFormValue("code_verifier")) != p.challenge:
		return answer(400, `{"error": "invalid_grant"}`)
	case len(p.failures) == 0:
		return answer(200, `{"access_token": "access", "id_token": "id"}`)
	}
	failure := p.failures[0]
	p.failures = p.failures[1:]
	switch failure {
	case "502":
		return answer(502, "<html>")
	case "429":
		w.Header().Set("Retry-After", "100")
		return answer(429, "")
	case "cut":
		return nil, io.ErrUnexpectedEOF
	case "hang":
		<-r.Context().Done()
		return nil, r.Context().Err()
	case "removed":
		return nil, kind.New(kind.NotFound, "no such provider", nil)
	}
	return answer(400, fmt.Sprintf(`{"error": %q}`, failure))
}

func TestTheDeviceFlow(t *testing.T) {
	for _, row := range []struct {
		refusesPKCE       bool
		failures, refusal string
		atLeast           time.Duration // of virtual time
	}{
		{},
		{refusesPKCE: true},
		{failures: "authorization_pending 502 502 cut hang temporarily_unavailable slow_down"},
		{failures: "429", atLeast: 100 * time.Second},
		{failures: "502 access_denied", refusal: "access_denied"},
		{failures: "removed", refusal: "no such provider"},
		{failures: strings.Repeat("502 ", 20), refusal: "does not answer (status 502)"},
		{failures: "502 " + strings.Repeat("authorization_pending ", 400), refusal: "not confirmed in time"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, start := &deviceProvider{refusesPKCE: row.refusesPKCE, failures: strings.Fields(row.failures)}, time.Now()
			got, err := loginFlow{Issuer: "https://id.invalid", Client: &http.Client{Transport: p}, Say: t.Logf}.Token(t.Context())
			if row.refusal != "" && !strings.Contains(fmt.Sprint(err), row.refusal) ||
				row.refusal == "" && (got.JWT != "id" || got.Access != "access" || time.Since(start) < row.atLeast) {
				t.Errorf("after %.60q: %+v, %v, in %s", row.failures, got, err, time.Since(start))
			}
		})
	}
}
