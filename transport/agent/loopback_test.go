package agent_test

import (
	"cmp"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-vault/conclave/transport/agent"
	"github.com/conclave-vault/conclave/transport/api"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestThePortServesOnlyProgramsWithItsToken(t *testing.T) {
	const token, keys = "a-token-of-sufficient-length", "/api/v1/keys"
	c := transporttest.Start(t, "n1").Client(nil)
	l, err := agent.ListenLoopback("localhost:0")
	must(t, err)
	ended := make(chan error, 1)
	go func() {
		ended <- agent.ServeLoopback(t.Context(), l, token, c, api.Relayed, slog.New(slog.DiscardHandler))
	}()
	t.Cleanup(func() { must(t, <-ended) })
	for _, row := range []struct {
		path, host string
		headers    []string
		status     int
	}{
		{keys, "", []string{"Authorization", "Bearer " + token}, 200},
		{keys, "localhost:8100", []string{"Authorization", "Bearer " + token}, 200},
		{"/v1/sys/mounts", "[::1]", []string{"X-Vault-Token", token}, 200},
		{keys, "", nil, 401},
		{keys, "", []string{"Authorization", "Bearer " + token[1:]}, 401},
		{"/v1/sys/mounts", "", []string{"X-Vault-Token", token + "x"}, 403},
		{"/v1/sys/health", "", nil, 403},
		{keys, "localhost.example.com", []string{"Authorization", "Bearer " + token}, 403},
		{keys, "", []string{"Authorization", "Bearer " + token, "Origin", "http://localhost:3000"}, 403},
		{keys, "", []string{"Authorization", "Bearer " + token, "Sec-Fetch-Site", "same-origin"}, 403},
	} {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+l.Addr().String()+row.path, nil)
		must(t, err)
		r.Host, r.Close = cmp.Or(row.host, r.Host), true
		for i := 0; i < len(row.headers); i += 2 {
			r.Header.Set(row.headers[i], row.headers[i+1])
		}
		answer, err := http.DefaultClient.Do(r)
		must(t, err)
		must(t, answer.Body.Close())
		if answer.StatusCode != row.status {
			t.Errorf("%+v: %s", row, answer.Status)
		}
	}

	rpc, err := grpc.NewClient(l.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer func() { must(t, rpc.Close()) }()
	for shown, want := range map[string]kind.Kind{token: "", "another": kind.Unauthenticated} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "authorization", "Bearer "+shown)
		if _, err := vaultpb.NewKeysClient(rpc).ListKeys(ctx, &vaultpb.ListKeysRequest{}); kind.Of(err) != want {
			t.Errorf("gRPC with %s: %v", shown, err)
		}
	}

	raw, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	_, err = io.WriteString(raw, `{"jsonrpc":"2.0","id":1,"method":"eth_accounts"}`+"\n")
	must(t, err)
	start := make([]byte, 12)
	_, err = io.ReadFull(raw, start)
	if must(t, raw.Close()); string(start) != "HTTP/1.1 400" {
		t.Errorf("JSON-RPC without HTTP is answered with %q, %v", start, err)
	}
}

func TestOnlyLoopbackAddressesAreAccepted(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0", "[::]:0", "192.0.2.1:0", "127.0.0.1", "8100", ""} {
		if _, err := agent.ListenLoopback(address); err == nil || !strings.Contains(err.Error(), "not a loopback address") {
			t.Errorf("%q: %v", address, err)
		}
	}
}
