package transit_test

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport"
	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	tenant7     = `"encryption_context": {"tenant": "7"}`
	strictMount = `{"options": {"strict_encryption_context": "true"}}`
)

func TestAnEncryptionContextThatBindsNothing(t *testing.T) {
	t.Parallel()
	w := start(t)
	write := func(path, body string) map[string]any { return w.expect(200, "", "owner", "PUT", "shop/"+path, body) }
	write("keys/k", "")
	write("keys/ed", `{"type": "ed25519"}`)
	write("keys/mac", `{"type": "hmac", "key_size": 32}`)
	made, err := w.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{
		Name: "shop/k", Plaintext: []byte("hi"), Context: map[string]string{"tenant": "7"},
	})
	w.must(nil, err)
	bound := fmt.Sprintf(`{"ciphertext": %q, %s}`, base64.StdEncoding.EncodeToString(made.GetCiphertext()), tenant7)
	prefixed := fmt.Sprintf(`"ciphertext": %q`, write("encrypt/k", `{"plaintext": "aGk="}`)["ciphertext"])

	ignoring := map[string][]string{
		"datakey/plaintext/k":    {`{"bits": 256, ` + tenant7 + `}`},
		"datakey/wrapped/k":      {`{"bits": 256, ` + tenant7 + `}`},
		"encrypt/k?context=Nw==": {`{"plaintext": ""}`},
		"hash":                   {`{"input": "", ` + tenant7 + `}`},
	}
	for path, fields := range map[string]string{
		"encrypt/k": `"plaintext": ""`, "decrypt/k": prefixed, "rewrap/k": prefixed,
		"sign/ed": `"input": ""`, "hmac/mac": `"input": ""`,
		"verify/mac": fmt.Sprintf(`"input": "", "hmac": %q`, write("hmac/mac", `{"input": ""}`)["hmac"]),
	} {
		ignoring[path] = []string{
			`{` + fields + `, ` + tenant7 + `}`,
			`{"batch_input": [{` + fields + `}], ` + tenant7 + `}`,
			`{"batch_input": [{` + fields + `}, {` + fields + `, ` + tenant7 + `}]}`,
			`{"batch_input": [{` + fields + `, "encryption_context": "tenant=7"}]}`,
			`{` + fields + `, "EncryptionContext": {"tenant": "7"}}`,
		}
	}
	check := func() {
		for path, bodies := range ignoring {
			for _, body := range bodies {
				w.expect(400, "binds nothing", "owner", "PUT", "shop/"+path, body)
			}
		}
		w.expect(400, "binds nothing", "user", "PUT", "shop/transit/encrypt/k", ignoring["encrypt/k"][0])
		for _, call := range [][2]string{
			{"decrypt/k", bound},
			{"rewrap/k", bound},
			{"decrypt/k", `{"batch_input": [` + bound + `, {` + prefixed + `}]}`},
			{"encrypt/k", `{"plaintext": "", "context": "Nw==", "encryption_context": {}}`},
			{"encrypt/k", `{"batch_input": [{"plaintext": "", "encryption_context": ""}]}`},
		} {
			code, text := w.call("owner", "PUT", "shop/"+call[0], call[1])
			if code != 200 || strings.Contains(text, "binds nothing") {
				t.Errorf("%s: %d %s", call, code, text)
			}
		}
	}
	check()
	w.expect(200, "has no effect", "owner", "PUT", "sys/mounts/shop/tune", strings.Replace(strictMount, "true", "false", 1))
	check()
	w.expect(400, "binds nothing", "owner", "PUT", "shop/encrypt/new", ignoring["encrypt/k"][0])
	w.expect(404, "", "owner", "GET", "shop/keys/new", "")
	w.expect(400, "binds nothing", "owner", "PUT", "shop/nested/encrypt/k", ignoring["encrypt/k"][0])
	w.expect(204, "", "owner", "PUT", "sys/mounts/shop/tune", strictMount)
	w.expect(200, `"strict_encryption_context":"true"`, "owner", "GET", "sys/mounts/shop/tune", "")
}

func TestNodesAndAgentsLogWhoSendsAnIgnoredContext(t *testing.T) {
	t.Parallel()
	w := start(t)
	w.expect(200, "", "owner", "PUT", "shop/keys/k", "")
	token, _, err := w.admin.NewToken(t.Context(), &vaultpb.CreateTokenRequest{Name: "till", Role: "user"})
	w.must(nil, err)
	n := w.Node("n1")
	for _, server := range []struct {
		scheme, caller string
		serve          func(context.Context, net.Listener, *slog.Logger) error
	}{
		{"https", "user/till", func(ctx context.Context, l net.Listener, log *slog.Logger) error {
			return transport.New(pipeline.Config{
				Node: "n1", Vault: n.Vault, Listener: l, Logger: log, Certificate: func() *tls.Certificate { return &n.Certificate },
			}, &transport.Health{Ready: n.Vault.Seal.Ready, Logger: log}).Run(ctx)
		}},
		{"http", "this agent", func(ctx context.Context, l net.Listener, log *slog.Logger) error {
			return agent.ServeLoopback(ctx, l, token, w.admin, api.Relayed, log)
		}},
	} {
		l, err := agent.ListenLoopback("127.0.0.1:0")
		w.must(nil, err)
		var log strings.Builder
		ctx, stop := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- server.serve(ctx, l, slog.New(slog.NewTextHandler(&log, nil))) }()
		web := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		post := func(token, path string, want int) {
			body := strings.NewReader(`{"plaintext": "", "encryption_context": {"tenant": "acme"}}`)
			req, err := http.NewRequestWithContext(ctx, "PUT", server.scheme+"://"+l.Addr().String()+"/v1/"+path, body)
			w.must(nil, err)
			req.Header.Set("X-Vault-Token", token)
			resp, err := web.RoundTrip(req)
			w.must(nil, err)
			w.must(nil, resp.Body.Close())
			if resp.StatusCode != want {
				t.Errorf("%s, %s: %s", server.caller, path, resp.Status)
			}
		}
		post("", "shop/encrypt/k", 403)
		post(token, "shop/encrypt/k", 400)
		post(token, "shop/encrypt/k", 400)
		post(token, "shop/encrypt/other", 400)
		post(token, "shop/datakey/wrapped/k", 400)
		stop()
		w.must(nil, <-ended)
		for text, want := range map[string]int{"binds nothing": 3, server.caller: 3, "key=shop/k": 2, "acme": 0} {
			if strings.Count(log.String(), text) != want {
				t.Errorf("want %q %d times in:\n%s", text, want, &log)
			}
		}
	}
}

func TestABodyOfBareBase64IsNotRepeated(t *testing.T) {
	t.Parallel()
	w := start(t)
	for _, body := range []string{"c2VjcmV0cw==", "c2VjcmV0cw==\n", "c2VjcmV0cyE=", "c2VjcmV0cyE=\n"} {
		code, text := w.call("owner", "PUT", "transit/encrypt/k", body, "Content-Type", "application/x-www-form-urlencoded")
		if code != 400 || strings.Contains(text, "c2VjcmV0") {
			t.Errorf("%q: %d %s", body, code, text)
		}
	}
}
