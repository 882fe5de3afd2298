package commands_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestSignOffsNameTheLevelThatTheyNeed(t *testing.T) {
	c := transporttest.Serve(t, vaulttest.StartAtLevel(t, fsm.FinishedLevel-1))
	dir := t.TempDir()
	env := map[string]string{
		"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": filepath.Join(dir, "ca"),
		"CONCLAVE_CERT": filepath.Join(dir, "crt"), "CONCLAVE_KEY": filepath.Join(dir, "key"),
	}
	transporttest.Files(t, c.AdminCertificate, env["CONCLAVE_CERT"], env["CONCLAVE_KEY"])
	if err := os.WriteFile(env["CONCLAVE_CACERT"], c.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(line string, want int, says string) {
		t.Helper()
		var out strings.Builder
		code := cli.Run(t.Context(), cli.Deps{
			Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out,
			Getenv: func(name string) string { return env[name] }, Commands: commands.With(nil),
		}, strings.Fields(line))
		if code != want || !strings.Contains(out.String(), says) {
			t.Errorf("%s: exit code %d: %s", line, code, &out)
		}
	}
	run("key create k --algorithm aes-256-gcm", 0, "")
	run("key rotate k", 0, "")
	for range 2 {
		for _, line := range []string{
			"key sign-off k --below 2", "key sign-off k --below 2 --dry-run", "key sign-off k --withdraw",
			"key reopen k --reason r", "class create c --data-lifetime 1d",
			"bulk sign-off --all --below 2 --dry-run", "bulk retire --all --finished --reason r --dry-run",
		} {
			run(line, 2, "level 5")
		}
		c.Server("n1").Intercept(withoutSignOffs)
	}
}

// withoutSignOffs answers as release 0.5 does. It uses any because gRPC's signature does.
func withoutSignOffs(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	switch req := req.(type) {
	case *vaultpb.SignOffRequest, *vaultpb.WithdrawSignOffRequest:
		return nil, kind.New(kind.Unsupported, "unknown method", nil)
	case *vaultpb.ChangeKeyRequest:
		req.Action = 99
	case *vaultpb.CreateClassRequest:
		req.Class.DataLifetime = nil
	}
	return handle(ctx, req)
}
