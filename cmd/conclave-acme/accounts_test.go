package main

import (
	"crypto"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.step.sm/crypto/jose"
	"google.golang.org/protobuf/types/known/durationpb"
)

const newAccount = "https://acme.test/acme/acme/new-account"

// send returns the status, headers and body of the answer.
func (w *world) send(method, url, body string) (int, http.Header, string) {
	r := httptest.NewRequest(method, url, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/jose+json")
	answer := must(w.RoundTrip(r))
	defer func() { _ = answer.Body.Close() }()
	return answer.StatusCode, answer.Header, string(must(io.ReadAll(answer.Body)))
}

// signed returns a request for newAccount or for an account's own URL, which claims to come from the owner.
func (w *world) signed(url, payload string, owner, signer crypto.Signer) string {
	_, header, _ := w.send(http.MethodHead, "https://acme.test/acme/acme/new-nonce", "")
	options := new(jose.SignerOptions).WithHeader("url", url).WithHeader("nonce", header.Get("Replay-Nonce"))
	if url == newAccount {
		options.WithHeader("jwk", jose.JSONWebKey{Key: owner.Public()})
	} else {
		options.WithHeader("kid", url)
	}
	return must(must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: signer}, options)).Sign([]byte(payload))).FullSerialize()
}

func TestAnAccountIsFoundAndUpdated(t *testing.T) {
	const lookUp = `{"onlyReturnExisting": true, "contact": ["mailto:ignored@example.com"]}`
	w, other := newWorld(t), newKey()
	c := must(w.register(nil))
	own := string(c.KID)
	for _, step := range []struct {
		url, payload string
		malformed    bool
		contact      string // afterwards
	}{
		{url: newAccount, payload: lookUp},
		{url: own, payload: `{"contact": ["mailto:a@example.com"]}`, contact: "mailto:a@example.com"},
		{url: own, payload: `{"contact": ["mailto:b@example.com"], "status": "valid"}`, contact: "mailto:b@example.com"},
		{url: own, payload: ``, contact: "mailto:b@example.com"},
		{url: own, payload: `{"contact": null}`, contact: "mailto:b@example.com"},
		{url: own, payload: `{"contact": [""]}`, malformed: true, contact: "mailto:b@example.com"},
		{url: own, payload: `{"contact": 1}`, malformed: true, contact: "mailto:b@example.com"},
		{url: own, payload: `{"contact": []}`},
	} {
		if status, _, body := w.send(http.MethodPost, step.url, w.signed(step.url, step.payload, c.Key, other)); status != 400 {
			t.Errorf("%s with a wrong signature: %d %s", step.payload, status, body)
		}
		request := w.signed(step.url, step.payload, c.Key, c.Key)
		status, header, body := w.send(http.MethodPost, step.url, request)
		found := status == http.StatusOK && header.Get("Location") == own && header.Get("Content-Type") == "application/json"
		if found == step.malformed || strings.Contains(body, ":malformed") != step.malformed || header.Get("Replay-Nonce") == "" {
			t.Errorf("%s: %d %v %s", step.payload, status, header, body)
		}
		if _, _, body := w.send(http.MethodPost, step.url, request); !strings.Contains(body, ":badNonce") {
			t.Errorf("%s a second time: %s", step.payload, body)
		}
		if got := strings.Join(must(c.GetReg(t.Context(), "")).Contact, " "); got != step.contact {
			t.Errorf("after %s, the contact is %q", step.payload, got)
		}
	}
	expect(t, c.DeactivateReg(t.Context()), "")
	for problem, key := range map[string]crypto.Signer{":accountDoesNotExist": other, ":unauthorized": c.Key} {
		if _, _, body := w.send(http.MethodPost, newAccount, w.signed(newAccount, lookUp, key, key)); !strings.Contains(body, problem) {
			t.Errorf("got %s, want %s", body, problem)
		}
	}
}

func TestALifetimeThatClientsAlwaysRenewGetsAWarning(t *testing.T) {
	w := newWorld(t)
	short := w.log.String()
	w.log.Reset()
	w.template.Life = durationpb.New(90 * day)
	w.restart()
	if !strings.Contains(short, "at every run") || w.log.Len() > 0 {
		t.Errorf("for 30 days the log has %q, and for 90 days %q", short, &w.log)
	}
}
