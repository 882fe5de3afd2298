package e2e_test

import (
	"bytes"
	"errors"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestTokensAndTheAgent plays their page. Then two agents outlive credentials of a minute and the node that they began with, and a token that nobody renews ends.
func TestTokensAndTheAgent(t *testing.T) {
	t.Parallel()
	c := dev(t)
	admin := c.admin
	admin.dir = t.TempDir()
	admin.bash(t, "trap 'kill %1; wait' EXIT; echo hello >message\n"+manualtest.Open(t, "credentials.md#tokens").Script())
	admin.refuses(t, 4, "was revoked", "sign", "store/invoices", "--in", "message", "--token-file", "shop.token")

	admin.ok(t, "client-cert", "issue", "--role", "user", "--name", "shop", "--ttl", "60s", "--returning")
	for _, file := range []string{"renewed.token", "forgotten.token"} {
		admin.ok(t, "token", "create", "--name", "shop", "--ttl", "60s", "--max-ttl", "1h", "--out", file)
	}
	admin.with("CONCLAVE_CERT", "").with("CONCLAVE_KEY", "").ok(t, "doctor", "--token-file", "renewed.token")
	agents := []*grpc.ClientConn{startAgent(t, admin, "--token-file", "renewed.token"), startAgent(t, admin, "--cert", "shop.crt", "--key", "shop.key")}
	sign := func(at *grpc.ClientConn) error {
		_, err := vaultpb.NewCryptoClient(at).Sign(t.Context(), &vaultpb.SignRequest{Name: "store/invoices", Data: []byte("x")})
		return err
	}
	for _, at := range agents {
		if _, err := vaultpb.NewClusterClient(at).IssueCertificate(t.Context(), &vaultpb.IssueCertificateRequest{}); kind.Of(err) != kind.Denied {
			t.Errorf("a program asks the agent for a certificate: %v", err)
		}
	}
	resume := c.nodes[0].pause(t)
	if err := errors.Join(sign(agents[0]), sign(agents[1])); err != nil {
		t.Errorf("without the first node: %v", err)
	}
	resume()
	ends, err := time.Parse(time.RFC3339, admin.field(t, "expires_at", "token", "renew", "--token-file", "forgotten.token"))
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, 2*time.Minute, "the minute is over", func() error {
		if err := errors.Join(sign(agents[0]), sign(agents[1])); err != nil {
			t.Fatal(err)
		}
		if time.Since(ends) < 2*time.Second {
			return errors.New("not yet")
		}
		return nil
	})
	admin.refuses(t, 4, "expired", "key", "list", "--token-file", "forgotten.token")
	admin.ok(t, "client-cert", "revoke", "--role", "user", "--name", "shop")
	for _, at := range agents {
		if err := sign(at); kind.Of(err) != kind.Unauthenticated {
			t.Errorf("after the dismissal: %v", err)
		}
	}
	secret := bytes.TrimSpace(read(t, filepath.Join(admin.dir, "renewed.token")))[37:]
	if found, _ := exec.Command("grep", "-rlF", string(secret), c.dir).Output(); len(found) > 0 {
		t.Errorf("the token's secret is in %s", found)
	}
}

func startAgent(t *testing.T, who caller, flags ...string) *grpc.ClientConn {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	cmd := exec.Command(program, append([]string{"agent", "--socket", socket}, flags...)...)
	cmd.Dir, cmd.Env = who.dir, who.environ()
	agent, err := harness.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := agent.Stop(stopTime); err != nil {
			t.Error(err)
		}
	})
	eventually(t, 30*time.Second, "the agent listens", func() error { return syscall.Access(socket, 0) })
	mode(t, socket, 0o600)
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}
