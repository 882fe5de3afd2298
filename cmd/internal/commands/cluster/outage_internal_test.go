package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestAlertsOfANodeThatGivesNoStatus stands for a node that has restarted without a quorum.
func TestAlertsOfANodeThatGivesNoStatus(t *testing.T) {
	cluster, dir := transporttest.Start(t, "n1"), t.TempDir()
	n1 := cluster.Server("n1")
	env := map[string]string{"CONCLAVE_ADDR": n1.Addr}
	for _, name := range []string{"CONCLAVE_CACERT", "CONCLAVE_CERT", "CONCLAVE_KEY"} {
		env[name] = filepath.Join(dir, name)
	}
	if err := os.WriteFile(env["CONCLAVE_CACERT"], cluster.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	transporttest.Files(t, cluster.AdminCertificate, env["CONCLAVE_CERT"], env["CONCLAVE_KEY"])
	n1.Intercept(func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) { // any: gRPC's signature
		if _, is := req.(*vaultpb.StatusRequest); is {
			return nil, kind.New(kind.Unavailable, "there is no leader", nil)
		}
		return handle(ctx, req)
	})
	exits := func(want int, says string) {
		t.Helper()
		for timeout := 3 * time.Second; ; timeout += time.Second {
			var out strings.Builder
			deps := cli.Deps{Stdout: &out, Stderr: &out, Getenv: func(name string) string { return env[name] }, Commands: Commands}
			got := cli.Run(t.Context(), deps, []string{"alerts", "--critical", "--timeout", timeout.String()})
			if got == want && strings.Contains(out.String(), says) {
				return
			}
			// On a stalled machine the node does not answer in time, and the command rightly calls it unavailable.
			if got != kind.ExitUnavailable || timeout >= 12*time.Second {
				t.Fatalf("exit code %d, want %d: %s", got, want, &out)
			}
		}
	}
	exits(kind.ExitUnavailable, "there is no leader") // it serves, so there is no outage to report
	cluster.Propose(fsm.SealCluster{})
	exits(11, "sealed: "+n1.Addr)
	n1.Stop()
	exits(kind.ExitUnavailable, "refused")
}
