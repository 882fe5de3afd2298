package transport_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// browser is an HTTP client as anybody has one; it offers HTTP/2 too, as curl does.
func (s *solo) browser() *http.Client {
	roots := x509.NewCertPool()
	roots.AddCert(s.nodes.Certificate)
	t := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	s.t.Cleanup(t.CloseIdleConnections)
	return &http.Client{Transport: t, Timeout: 20 * time.Second}
}

// TestHealthByHTTP: whoever has no certificate, and speaks no gRPC, learns how the node does, and nothing else.
func TestHealthByHTTP(t *testing.T) {
	s := newSolo(t) // sealed
	client := s.browser()
	for path, want := range map[string]struct {
		code int
		key  string
		says string
	}{
		"/health": {200, "status", "serving"}, "/health/unsealed": {503, "status", "not_serving"}, "/health/serving": {503, "status", "not_serving"},
		"/healthz": {503, "status", "not_serving"}, "/metrics": {401, "kind", "UNAUTHENTICATED"},
		"/health/other": {404, "error", "unknown service"}, "/v2/sys/health": {404, "error", "GET /health"},
	} {
		resp, err := client.Get("https://" + s.addr + path)
		must(t, err)
		var body map[string]string
		must(t, json.NewDecoder(resp.Body).Decode(&body))
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if resp.StatusCode != want.code || !strings.Contains(body[want.key], want.says) || resp.Proto != "HTTP/1.1" {
			t.Errorf("%s: %s %d, %v", path, resp.Proto, resp.StatusCode, body)
		}
	}
}

// TestAnOutageEndsTheConnection: behind a load balancer, a retry on the same connection would reach the same node.
func TestAnOutageEndsTheConnection(t *testing.T) {
	c := transporttest.Start(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	web := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{c.AdminCertificate}}}
	defer web.CloseIdleConnections()
	post := func(path, body string, status int, closes bool) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+c.Addresses()[0]+path, strings.NewReader(body))
		must(t, err)
		resp, err := web.RoundTrip(r)
		must(t, err)
		defer func() { _ = resp.Body.Close() }()
		if resp.StatusCode != status || resp.Close != closes {
			t.Errorf("%s: status %d, closes: %t; want %d, %t", path, resp.StatusCode, resp.Close, status, closes)
		}
	}
	post("/api/v1/keys", `{"name": "k", "algorithm": "aes-256-gcm"}`, http.StatusOK, false)
	post("/api/v1/keys/absent:encrypt", `{"plaintext": "aGk="}`, http.StatusNotFound, false)
	_, err := c.Client(nil).Seal(t.Context(), &vaultpb.SealRequest{Reason: "a test"})
	must(t, err)
	post("/api/v1/keys/k:encrypt", `{"plaintext": "aGk="}`, http.StatusServiceUnavailable, true)
	post("/v1/transit/encrypt/k", `{"plaintext": "aGk="}`, http.StatusServiceUnavailable, true)
}

// TestHTTPDemandsAnIndexAsGRPCDoes: the same header, the same refusals, in the words of HTTP.
func TestHTTPDemandsAnIndexAsGRPCDoes(t *testing.T) {
	s := newSolo(t)
	client := s.browser()
	for index, want := range map[string]struct {
		code int
		kind kind.Kind
	}{"0": {200, ""}, "x": {400, kind.InvalidArgument}, "1": {401, kind.Unauthenticated}} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+s.addr+"/health", nil)
		must(t, err)
		r.Header.Set("conclave-min-index", index)
		resp, err := client.Do(r)
		must(t, err)
		var body map[string]string
		must(t, json.NewDecoder(resp.Body).Decode(&body))
		resp.Body.Close()
		if resp.StatusCode != want.code || body["kind"] != string(want.kind) || body["node"] != "n1" {
			t.Errorf("index %s: %d, %v", index, resp.StatusCode, body)
		}
	}
	s.logged(t, `"msg":"request refused","port":"api","method":"/health"`, 1)
}

// TestWithoutACertificate there is the health of the node by gRPC too, and every other method says what is missing.
func TestWithoutACertificate(t *testing.T) {
	s := newSolo(t)
	conn := s.dial()
	defer conn.Close()
	reply, err := healthpb.NewHealthClient(conn).Check(t.Context(), &healthpb.HealthCheckRequest{})
	if err != nil || reply.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("%v, %v", reply, err)
	}
	if err := s.status(); kind.Of(err) != kind.Unauthenticated || !strings.Contains(err.Error(), "no credential was presented") {
		t.Errorf("%s: %v", kind.Of(err), err)
	}
	if err := s.status(tls.Certificate{}); kind.Of(err) != kind.Unauthenticated {
		t.Errorf("an empty certificate: %v", err)
	}
}
