package transport_test

import (
	"bufio"
	"bytes"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
)

// rest calls a node by HTTP, as curl does.
type rest struct {
	t      *testing.T
	client *http.Client
	base   string
}

func restOf(t *testing.T, c *transporttest.Cluster, as ...tls.Certificate) rest {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: as}}
	t.Cleanup(transport.CloseIdleConnections)
	return rest{t, &http.Client{Transport: transport, Timeout: 20 * time.Second}, "https://" + c.Addresses()[0]}
}

// call returns the code, the headers and the JSON of an answer.
func (r rest) call(method, path, body string, headers ...string) (int, http.Header, map[string]any) {
	r.t.Helper()
	q, err := http.NewRequestWithContext(r.t.Context(), method, r.base+path, strings.NewReader(body))
	must(r.t, err)
	for i := 0; i < len(headers); i += 2 {
		q.Header.Set(headers[i], headers[i+1])
	}
	resp, err := r.client.Do(q)
	must(r.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(r.t, err)
	var answer map[string]any
	if err := json.Unmarshal(text, &answer); err != nil {
		r.t.Fatalf("%s %s: %d %s", method, path, resp.StatusCode, text)
	}
	return resp.StatusCode, resp.Header, answer
}

// ok is call that must succeed.
func (r rest) ok(method, path, body string) map[string]any {
	r.t.Helper()
	code, _, answer := r.call(method, path, body)
	if code != http.StatusOK {
		r.t.Fatalf("%s %s: %d %v", method, path, code, answer)
	}
	return answer
}

func in(answer map[string]any, path ...string) any {
	var v any = answer
	for _, name := range path {
		m, _ := v.(map[string]any)
		v = m[name]
	}
	return v
}

// TestTheLifeOfAKeyByREST: paths read as the commands do, and a name may have slashes.
func TestTheLifeOfAKeyByREST(t *testing.T) {
	c := transporttest.Start(t, "n1")
	r := restOf(t, c, c.AdminCertificate)
	if made := r.ok("POST", "/api/v1/keys", `{"name": "payments/eu", "algorithm": "ed25519", "labels": [{"name": "users", "value": "bob"}]}`); in(made, "key", "state") != "active" {
		t.Errorf("%v", made)
	}
	signed := r.ok("POST", "/api/v1/keys/payments/eu:sign", `{"data": "aGVsbG8="}`)
	signature, err := base64.StdEncoding.DecodeString(fmt.Sprint(signed["signature"]))
	must(t, err)
	block, _ := pem.Decode([]byte(fmt.Sprint(r.ok("GET", "/api/v1/keys/payments/eu:public", "")["pem"])))
	public, err := x509.ParsePKIXPublicKey(block.Bytes)
	must(t, err)
	if !ed25519.Verify(public.(ed25519.PublicKey), []byte("hello"), signature) {
		t.Error("the signature does not verify")
	}
	verify := func(message string) any {
		return r.ok("POST", "/api/v1/keys/payments/eu:verify", fmt.Sprintf(`{"data": %q, "signature": %q}`, base64.StdEncoding.EncodeToString([]byte(message)), signed["signature"]))["valid"]
	}
	if verify("hello") != true || verify("other") != false { // false is said, not left out
		t.Error("a verdict is wrong")
	}
	for _, step := range []struct{ verb, body, state string }{
		{"suspend", `{"reason": "drill"}`, "suspended"}, {"resume", ``, "active"}, {"deactivate", `{"reason": "old"}`, "deactivated"}, {"destroy", `{"after": "604800s"}`, "destroy-scheduled"},
		{"cancel-destroy", ``, "deactivated"},
	} {
		if got := in(r.ok("POST", "/api/v1/keys/payments/eu:"+step.verb, step.body), "key", "state"); got != step.state {
			t.Errorf("after %s it is %v", step.verb, got)
		}
	}
	r.ok("PATCH", "/api/v1/keys/payments/eu", "\ufeff"+`{"description": "for refunds"}`) // as a Windows editor saves it
	if list := r.ok("GET", "/api/v1/keys?prefix=payments/&states=deactivated&page_size=5", "")["items"].([]any); len(list) != 1 || in(list[0].(map[string]any), "description") != "for refunds" {
		t.Errorf("%v", list)
	}
	if events := r.ok("GET", "/api/v1/keys/payments/eu:history", "")["items"].([]any); len(events) < 8 {
		t.Errorf("%d events", len(events))
	}
}

// TestRESTRefuses in the words of the API: what, why, and what helps; with the code that programs know.
func TestRESTRefuses(t *testing.T) {
	c := transporttest.Start(t, "n1")
	admin := restOf(t, c, c.AdminCertificate)
	admin.ok("POST", "/api/v1/keys", `{"name": "k", "algorithm": "ed25519"}`)
	user := restOf(t, c, c.Issue(fsm.RoleUser, "eve", time.Hour, 0))
	for name, test := range map[string]struct {
		as           rest
		method, path string
		body         string
		code         int
		kind         kind.Kind
		says         string
	}{
		"nobody":                {restOf(t, c), "GET", "/api/v1/keys/k", "", 401, kind.Unauthenticated, "no credential was presented"},
		"a stranger's key":      {user, "POST", "/api/v1/keys/k:sign", `{"data": ""}`, 403, kind.Denied, "no such object"},
		"a user's order":        {user, "POST", "/api/v1/keys", `{"name": "x", "algorithm": "ed25519"}`, 403, kind.Denied, "administrator"},
		"no such key":           {admin, "GET", "/api/v1/keys/none", "", 404, kind.NotFound, `"none"`},
		"no such path":          {admin, "GET", "/api/v2/keys", "", 404, kind.NotFound, "/api/openapi.json"},
		"no such verb":          {admin, "POST", "/api/v1/keys/k:melt", "{}", 404, kind.NotFound, "/api/openapi.json"},
		"an unknown field":      {admin, "POST", "/api/v1/keys/k:suspend", `{"reasn": "x"}`, 400, kind.InvalidArgument, "reasn"},
		"no JSON":               {admin, "POST", "/api/v1/keys/k:suspend", `reason=x`, 400, kind.InvalidArgument, ""},
		"a wrong query":         {admin, "GET", "/api/v1/keys?page_size=many", "", 400, kind.InvalidArgument, "many"},
		"no such filter":        {admin, "GET", "/api/v1/keys?state=active", "", 400, kind.InvalidArgument, "the parameters are page_size"},
		"a filter of none":      {admin, "GET", "/api/v1/classes?name=low", "", 400, kind.InvalidArgument, "takes none"},
		"a reason in the query": {admin, "DELETE", "/api/v1/trusted/none?reason=sold", "", 404, kind.NotFound, "none"},
		"half in the query":     {admin, "POST", "/api/v1/keys/k:revoke?version=1", `{"reason": "KEY_COMPROMISE"}`, 400, kind.InvalidArgument, "in the body"},
		"a broken query":        {admin, "GET", "/api/v1/keys?prefix=%zz", "", 400, kind.InvalidArgument, "%zz"},
		"a name of no kind":     {admin, "GET", "/api/v1/events?subject=payments/eu", "", 400, kind.InvalidArgument, "write key/payments/eu"},
		"nothing to sign":       {admin, "POST", "/api/v1/keys/k:sign", "", 400, kind.InvalidArgument, "has no data"},
		"nothing to encrypt":    {admin, "POST", "/api/v1/keys/k:encrypt", "{}", 400, kind.InvalidArgument, "has no plaintext"},
		"a limit of nothing":    {admin, "POST", "/api/v1/keys/k:limit", `{"limit": {"operations": "0"}}`, 400, kind.InvalidArgument, "set none"},
		"an empty limit":        {admin, "POST", "/api/v1/keys/k:limit", "", 400, kind.InvalidArgument, "set none"},
		"a date that is none":   {admin, "PATCH", "/api/v1/keys/k", `{"deactivate_at": "1970-01-01T00:00:00Z"}`, 400, kind.InvalidArgument, "deactivate_at is 1970"},
		"a missing reason":      {admin, "POST", "/api/v1/keys/k:suspend", "{}", 400, kind.InvalidArgument, "needs a reason"},
		"the action as text":    {admin, "POST", "/api/v1/keys/k:suspend", `{"action": "KEY_ACTION_DESTROY"}`, 400, kind.InvalidArgument, "needs a reason"}, // the path decides
		"too much":              {admin, "POST", "/api/v1/keys/k:sign", `{"data": "` + strings.Repeat("A", 4<<20) + `"}`, 400, kind.InvalidArgument, "too large"},
		"a name taken":          {admin, "POST", "/api/v1/keys", `{"name": "k", "algorithm": "ed25519"}`, 409, kind.AlreadyExists, ""},
	} {
		code, _, answer := test.as.call(test.method, test.path, test.body)
		if code != test.code || answer["kind"] != string(test.kind) || !strings.Contains(fmt.Sprint(answer["error"]), test.says) {
			t.Errorf("%s: %d %v", name, code, answer)
		}
	}
}

// TestARequestByRESTIsDoneOnce: the header names it, also where the client gave none.
func TestARequestByRESTIsDoneOnce(t *testing.T) {
	c := transporttest.Start(t, "n1")
	r := restOf(t, c, c.AdminCertificate)
	const body = `{"name": "once", "algorithm": "ed25519"}`
	code, headers, first := r.call("POST", "/api/v1/keys", body)
	id := headers.Get("Conclave-Request-Id")
	if code != 200 || id == "" {
		t.Fatalf("%d %v, request id %q", code, first, id)
	}
	code, headers, again := r.call("POST", "/api/v1/keys", body, "Conclave-Request-Id", id)
	if code != 200 || headers.Get("Conclave-Request-Id") != id || in(first, "key", "id") != in(again, "key", "id") {
		t.Errorf("the same request: %d %v", code, again)
	}
	if code, _, other := r.call("POST", "/api/v1/keys", `{"name": "other", "algorithm": "ed25519"}`, "Conclave-Request-Id", id); code != 400 || other["kind"] != string(kind.RequestReused) {
		t.Errorf("another request with its id: %d %v", code, other)
	}
	if code, _, answer := r.call("GET", "/api/v1/keys/once", "", "Conclave-Min-Index", "99999999"); code == 200 {
		t.Errorf("an index that nobody has written: %v", answer)
	}
}

// TestEventsByREST come as they happen, a line each.
func TestEventsByREST(t *testing.T) {
	c := transporttest.Start(t, "n1")
	r := restOf(t, c, c.AdminCertificate)
	q, err := http.NewRequestWithContext(t.Context(), "GET", r.base+"/api/v1/events:watch?prefix=key/&from_now=true", nil)
	must(t, err)
	resp, err := r.client.Do(q)
	must(t, err)
	defer resp.Body.Close()
	r.ok("POST", "/api/v1/keys", `{"name": "seen", "algorithm": "ed25519"}`)
	for lines := bufio.NewScanner(resp.Body); ; {
		if !lines.Scan() {
			t.Fatalf("the stream ended: %v", lines.Err())
		}
		if bytes.Contains(lines.Bytes(), []byte(`key/seen`)) {
			return
		}
	}
}

// TestTheDescription: every node serves it, to everybody, and it has what the node answers.
func TestTheDescription(t *testing.T) {
	c := transporttest.Start(t, "n1")
	doc := restOf(t, c).ok("GET", "/api/openapi.json", "")
	if doc["openapi"] != "3.1.0" || in(doc, "paths", "/api/v1/keys/{name}:sign", "post", "operationId") != "sign" || in(doc, "paths", "/api/v1/keys/{name}:cancel-destroy", "post", "operationId") != "cancelDestroyKey" {
		t.Errorf("%v", doc["info"])
	}
}
