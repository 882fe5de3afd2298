package node

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// encryptWithToken encrypts through Vault's API.
func (w *world) encryptWithToken(through *http.Transport, token string) (code int, text string) {
	w.t.Helper()
	r, err := http.NewRequestWithContext(w.ctx(), http.MethodPost, "https://n1:2/v1/transit/encrypt/cards",
		strings.NewReader(`{"plaintext":""}`))
	w.must(err)
	r.Header.Set("X-Vault-Token", token)
	answer, err := through.RoundTrip(r)
	w.must(err)
	body, err := io.ReadAll(answer.Body)
	w.must(err)
	w.must(answer.Body.Close())
	return answer.StatusCode, string(body)
}

// A node remembers the hash of a token. That must not make it remember that the token was accepted.
func TestAGoodCallVouchesForNoLaterCallOnItsConnection(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		first := w.unsealed(1)
		w.create(first, "cards", hsm.AES256GCM)
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.replica.State().Cluster().Authority.Certificate})
		admin, err := client.New(client.Config{Addresses: []string{"n1:2"}, CACert: ca, Certificate: w.adminTLS, Dial: w.net.Host("root").Dial})
		w.must(err)
		defer func() { w.must(admin.Close()) }()
		dials := 0
		proxy := &http.Transport{
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, //nolint:gosec // the network is in memory
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				dials++
				return w.net.Host("proxy").Dial(ctx, addr)
			},
		}
		defer proxy.CloseIdleConnections()

		for name, spoil := range map[string]func(id, token string) string{
			"a wrong secret with the right id": func(id, _ string) string {
				secret, _ := warrant.NewSecret()
				return warrant.FormatToken(id, secret, false)
			},
			"a revoked token": func(id, token string) string {
				revocation := &vaultpb.RevokeCertificateRequest{Role: "administrator", Name: "root", Serial: &id, Reason: "a test"}
				revocation.RequestId = string(request())
				_, err := admin.RevokeCertificate(w.ctx(), revocation)
				w.must(err)
				return token
			},
			"an expired token": func(_, token string) string {
				time.Sleep(time.Minute + 5*time.Second) // of the bubble's clock
				return token
			},
		} {
			token, _, err := admin.NewToken(w.ctx(), &vaultpb.CreateTokenRequest{
				RequestId: string(request()), Role: "administrator", Name: "root", Ttl: durationpb.New(time.Minute),
			})
			w.must(err)
			id, _, err := warrant.ParseToken(token)
			w.must(err)
			if code, text := w.encryptWithToken(proxy, token); code != http.StatusOK {
				t.Fatalf("%s: the first call: %d %s", name, code, text)
			}
			before := dials
			if code, text := w.encryptWithToken(proxy, spoil(id, token)); code != http.StatusForbidden || dials != before {
				t.Errorf("%s: %d %s, after %d new connections", name, code, text, dials-before)
			}
		}
	})
}
