package transport_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// agentOf starts an agent that passes on only the RPCs for which offered is true.
func agentOf(t *testing.T, c *client.Client, offered func(string) bool) rest {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- agent.Serve(t.Context(), l, c, offered, slog.New(slog.DiscardHandler)) }()
	t.Cleanup(func() { must(t, <-ended) })
	return rest{t, &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, "http://" + l.Addr().String()}
}

// keySet returns the body of a key's JWKS as it was sent.
func (r rest) keySet(name string) string {
	r.t.Helper()
	resp, err := r.client.Get(r.base + "/api/v1/keys/" + name + ":jwks")
	must(r.t, err)
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	must(r.t, err)
	if resp.StatusCode != http.StatusOK || resp.Header.Get("Cache-Control") != "no-store" ||
		resp.Header.Get("Content-Type") != "application/json" {
		r.t.Fatalf("%s: %d %v %s", name, resp.StatusCode, resp.Header, body)
	}
	return string(body)
}

func TestTheJWKSOverHTTPIsThatOfTheClient(t *testing.T) {
	c := transporttest.Start(t, "n1")
	node, sdk := restOf(t, c, c.AdminCertificate), c.Client(nil)
	// Every release has these two RPCs, so an agent that needs no other also works with older nodes.
	local := agentOf(t, sdk, func(method string) bool {
		return method == vaultpb.Keys_GetKey_FullMethodName || method == vaultpb.Keys_GetPublicKey_FullMethodName
	})
	has := func(step, name string, versions ...int) {
		t.Helper()
		want, err := sdk.Keys().JWKS(t.Context(), name)
		must(t, err)
		for _, r := range []rest{node, local} {
			if got := r.keySet(name); got != string(want) {
				t.Errorf("%s: %s serves %s, and the client gives %s", step, r.base, got, want)
			}
		}
		var set struct{ Keys []struct{ Kid string } }
		must(t, json.Unmarshal(want, &set))
		if !slices.EqualFunc(set.Keys, versions, func(k struct{ Kid string }, v int) bool { return k.Kid == fmt.Sprint(name, ":", v) }) {
			t.Errorf("%s: the set has %v, want the versions %v", step, set.Keys, versions)
		}
	}
	for name, algorithm := range map[string]string{"jwks": "ed25519", "a/jwks": "ecdsa-secp256k1", "a/b.c/jwks.json": "ml-dsa-44"} {
		node.ok("POST", "/api/v1/keys", fmt.Sprintf(`{"name": %q, "algorithm": %q}`, name, algorithm))
		has("a new key", name, 1)
		if got := in(node.ok("GET", "/api/v1/keys/"+name, ""), "key", "name"); got != name {
			t.Errorf("reading the key %s gives %v", name, got)
		}
	}
	if node.keySet("a%2Fjwks") != node.keySet("a/jwks") {
		t.Error("an escaped slash names another key")
	}

	const name = "shop/jwt"
	node.ok("POST", "/api/v1/keys", `{"name": "shop/jwt", "algorithm": "ecdsa-p256"}`)
	later := time.Now().AddDate(0, 0, 2).UTC().Format(time.RFC3339)
	for _, step := range []struct {
		verb, body string
		versions   []int
	}{
		{"rotate", `{}`, []int{1, 2}},
		{"rotate", `{"activate_at": "` + later + `"}`, []int{1, 2, 3}},
		{"suspend", `{"reason": "drill"}`, nil},
		{"resume", `{}`, []int{1, 2, 3}},
		{"compromise", `{"version": 1, "reason": "stolen"}`, []int{2, 3}},
	} {
		node.ok("POST", "/api/v1/keys/"+name+":"+step.verb, step.body)
		has(step.verb, name, step.versions...)
	}
	_, err := sdk.StartLockdown(t.Context(), &vaultpb.LockdownRequest{Class: "standard", Reason: "drill"})
	must(t, err)
	has("a lockdown", name)
}

func TestTheJWKSIsRefusedLikeThePublicKey(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin, eve := restOf(t, c, c.AdminCertificate), restOf(t, c, c.Issue(fsm.RoleUser, "eve", time.Hour, 0))
	admin.ok("POST", "/api/v1/keys", `{"name": "k", "algorithm": "ed25519"}`)
	admin.ok("POST", "/api/v1/keys", `{"name": "hers", "algorithm": "ed25519", "labels": [{"name": "users", "value": "eve"}]}`)
	admin.ok("POST", "/api/v1/keys", `{"name": "aes", "algorithm": "aes-256-gcm"}`)
	if eve.keySet("hers") != admin.keySet("hers") {
		t.Error("a user of the key gets another set")
	}
	for name, test := range map[string]struct {
		as         rest
		key, query string
		headers    []string
		code       int
	}{
		"no credential":          {as: restOf(t, c), key: "k", code: 401},
		"no right":               {as: eve, key: "k", code: 403},
		"no right to know":       {as: eve, key: "absent", code: 403},
		"no such key":            {as: admin, key: "absent", code: 404},
		"a secret key":           {as: admin, key: "aes", code: 400},
		"an unknown parameter":   {as: admin, key: "k", query: "?kid=1", code: 400},
		"an index that is wrong": {as: admin, key: "k", headers: []string{"Conclave-Min-Index", "soon"}, code: 400},
	} {
		_, _, want := test.as.call("GET", "/api/v1/keys/"+test.key+":public"+test.query, "", test.headers...)
		code, header, got := test.as.call("GET", "/api/v1/keys/"+test.key+":jwks"+test.query, "", test.headers...)
		if code != test.code || got["kind"] != want["kind"] || header.Get("Cache-Control") != "no-store" {
			t.Errorf("%s: %d %v, and for the public key %v", name, code, got, want)
		}
	}
	if got := describedOperations(t, admin)["getJWKS"].path; got != "/api/v1/keys/{name}:jwks" {
		t.Errorf("the OpenAPI document has the route at %q", got)
	}
}
