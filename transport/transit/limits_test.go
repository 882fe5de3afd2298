package transit_test

import (
	"bytes"
	"context"
	"crypto/rsa"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// sender posts a body, and returns the answer's status, headers and text.
type sender func(path string, body io.Reader) (int, http.Header, string)

// senders returns one sender for each node and one for an agent, all with the same identity.
func (w *world) senders(who string) map[string]sender {
	const token = "the-token-of-the-agents-port"
	l, err := agent.ListenLoopback("127.0.0.1:0")
	w.must(nil, err)
	ctx, stop := context.WithCancel(w.t.Context())
	ended, c := make(chan error, 1), w.clientOf(who)
	go func() { ended <- agent.ServeLoopback(ctx, l, token, c, api.Relayed, slog.New(slog.DiscardHandler)) }()
	w.t.Cleanup(func() {
		stop()
		w.must(nil, <-ended)
	})
	web := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true, Certificates: w.callers[who]}}
	all := map[string]sender{}
	for name, url := range map[string]string{
		"n1": "https://" + w.Addresses()[0], "n2": "https://" + w.Addresses()[1], "agent": "http://" + l.Addr().String(),
	} {
		all[name] = func(path string, body io.Reader) (int, http.Header, string) {
			req, err := http.NewRequestWithContext(ctx, "POST", url+path, body)
			w.must(nil, err)
			if name == "agent" {
				req.Header.Set("Authorization", "Bearer "+token)
			}
			resp, err := web.RoundTrip(req)
			w.must(nil, err)
			text, err := io.ReadAll(resp.Body)
			w.must(nil, err)
			w.must(nil, resp.Body.Close())
			return resp.StatusCode, resp.Header, string(text)
		}
	}
	return all
}

func (w *world) clientOf(who string) *client.Client {
	return w.Client(func(c *client.Config) { c.Certificate = w.callers[who][0] })
}

type item = map[string]any // a member of JSON has any type

// batch sends items, and returns their results. It escapes each plus sign, as the JSON encoder of .NET does.
func (w *world) batch(send sender, path string, items []item) []item {
	w.t.Helper()
	body, err := json.Marshal(item{"batch_input": items})
	w.must(nil, err)
	code, _, text := send("/v1/transit/"+path, bytes.NewReader(bytes.ReplaceAll(body, []byte("+"), []byte(`\u002B`))))
	var answer struct {
		Data struct {
			Results []item `json:"batch_results"`
		}
	}
	if err := json.Unmarshal([]byte(text), &answer); err != nil || code != 200 || len(answer.Data.Results) != len(items) {
		w.t.Fatalf("%s with %d bytes: %d %.300s", path, len(body), code, text)
	}
	return answer.Data.Results
}

func TestTheLargestBatchThatEncryptsAlsoDecrypts(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	w.expect(200, "", "owner", "PUT", "transit/keys/ed", `{"type": "ed25519"}`)
	senders := w.senders("owner")
	for by, size := range map[string]int{"n1": 975, "agent": 1500} {
		plaintext := base64.StdEncoding.EncodeToString(make([]byte, size))
		var plain, messages []item
		for i := range 2000 {
			plain = append(plain, item{"plaintext": plaintext, "context": "YQ==", "associated_data": "Yg==", "reference": strconv.Itoa(i)})
			messages = append(messages, item{"input": plaintext})
		}
		sealed, signed := w.batch(senders[by], "encrypt/k", plain), w.batch(senders[by], "sign/ed", messages)
		for i := range sealed { // the results go back whole, so each item has one more field than before
			sealed[i]["context"], sealed[i]["associated_data"], signed[i]["input"] = "YQ==", "Yg==", plaintext
		}
		for _, at := range []string{"n2", "agent"} {
			if got := w.batch(senders[at], "decrypt/k", sealed)[1999]; got["plaintext"] != plaintext {
				t.Errorf("encrypted by %s, decrypted by %s: %.100v", by, at, got)
			}
		}
		if got := w.batch(senders[by], "rewrap/k", sealed)[1999]; got["ciphertext"] == nil {
			t.Errorf("rewrapped by %s: %v", by, got)
		}
		if got := w.batch(senders[by], "verify/ed", signed)[1999]; got["valid"] != true {
			t.Errorf("verified by %s: %v", by, got)
		}
	}
}

func TestAnOversizedBodyIsToldTheLimit(t *testing.T) {
	t.Parallel()
	senders := start(t).senders("owner")
	for _, c := range []struct {
		by, path string
		limit    int
	}{
		{"n1", "/v1/transit/encrypt/k", 2796200}, {"n1", "/v1/transit/encrypt/decrypt", 2796200}, {"n1", "/api/v1/keys", 2796200},
		{"n1", "/v1/transit/decrypt/k", 8 << 20}, {"agent", "/v1/transit/encrypt/k", 4 << 20}, {"agent", "/api/v1/keys", 4 << 20},
		{"agent", "/v1/transit/rewrap/k", 8 << 20},
	} {
		text := `{"name": "` + strings.Repeat("A", c.limit) + `"}`
		for _, body := range []io.Reader{strings.NewReader(text), io.MultiReader(strings.NewReader(text))} { // with and without a length
			if code, _, got := senders[c.by](c.path, body); code != 400 || !strings.Contains(got, fmt.Sprintf("limit of %d bytes", c.limit)) {
				t.Errorf("%s, %s: %d %.200s", c.by, c.path, code, got)
			}
		}
	}
}

func TestTheLimitOnWritesSaysWhenToRetry(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	w.expect(200, "", "owner", "PUT", "transit/keys/k", "")
	w.must(w.admin.ChangeGrants(t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{
		{Who: "mover", Actions: []string{"key.get"}, Path: "*"},
	}}))
	mover := w.clientOf("mover")
	for i := range fsm.MaxRequests {
		w.must(mover.UpdateKey(t.Context(), &vaultpb.UpdateKeyRequest{Name: "k", Description: new(strconv.Itoa(i))}))
	}
	for by, send := range w.senders("mover") {
		for _, path := range []string{"/v1/transit/keys/k/rotate", "/api/v1/keys/k:rotate"} {
			code, header, text := send(path, strings.NewReader("{}"))
			if wait, _ := strconv.Atoi(header.Get("Retry-After")); code != 429 || wait < 1 || wait > 601 {
				t.Errorf("%s, %s: %d, Retry-After %q: %s", by, path, code, header.Get("Retry-After"), text)
			}
		}
	}
}

func TestSSHKeysHave4096BitsByDefault(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := start(t)
	w.sshCA()
	for more, want := range map[string]int{"": 4096, `, "key_type": "rsa", "key_bits": 2048`: 2048} {
		got := w.expect(200, `"warnings":null`, "owner", "PUT", "ssh/issue/staff", `{"valid_principals": "bob"`+more+`}`)
		key, err := ssh.ParseRawPrivateKey(fmt.Append(nil, got["private_key"]))
		w.must(nil, err)
		if bits := key.(*rsa.PrivateKey).N.BitLen(); bits != want {
			t.Errorf("%q: %d bits", more, bits)
		}
	}
	small := &vaultpb.Template{Name: "small", Names: []string{"user:bob"}, KeyType: "ed25519"}
	w.must(w.admin.SetTemplate(t.Context(), &vaultpb.SetTemplateRequest{Name: "ssh", Template: small}))
	w.expect(200, `"warnings":null`, "owner", "PUT", "ssh/issue/small", `{"valid_principals": "bob"}`)
}
