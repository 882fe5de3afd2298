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

// atLevel starts a cluster. run executes a command as its administrator, checks the exit code and a part of the output, and returns
// all of that.
func atLevel(t *testing.T, level uint32) (c *transporttest.Cluster, run func(line string, want int, says string) string) {
	c = transporttest.Serve(t, vaulttest.StartAtLevel(t, level))
	dir := t.TempDir()
	env := map[string]string{
		"CONCLAVE_ADDR": c.Addresses()[0], "CONCLAVE_CACERT": filepath.Join(dir, "ca"),
		"CONCLAVE_CERT": filepath.Join(dir, "crt"), "CONCLAVE_KEY": filepath.Join(dir, "key"),
	}
	transporttest.Files(t, c.AdminCertificate, env["CONCLAVE_CERT"], env["CONCLAVE_KEY"])
	if err := os.WriteFile(env["CONCLAVE_CACERT"], c.CA(), 0o600); err != nil {
		t.Fatal(err)
	}
	return c, func(line string, want int, says string) string {
		t.Helper()
		var out strings.Builder
		code := cli.Run(t.Context(), cli.Deps{
			Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out,
			Getenv: func(name string) string { return env[name] }, Commands: commands.With(nil),
		}, strings.Fields(line))
		if code != want || !strings.Contains(out.String(), says) {
			t.Errorf("%s: exit code %d: %s", line, code, &out)
		}
		return out.String()
	}
}

func TestSignOffsNameTheLevelThatTheyNeed(t *testing.T) {
	c, run := atLevel(t, fsm.FinishedLevel-1)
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

func TestSignOffsBelowTheLevelOfKeptVersions(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	asJob := " --token-file " + filepath.Join(t.TempDir(), "job.token")
	for _, line := range []string{
		"token create --name job" + strings.Replace(asJob, "--token-file", "--out", 1), "grant job sign-off k",
		"key create k --algorithm aes-256-gcm", "key rotate k", "key rotate k", "key rotate k",
		"key sign-off k --below 3", "key sign-off k --withdraw --version 2",
	} {
		run(line, 0, "")
	}
	out := run("key sign-off k --below 4"+asJob, 0, "k: version 1 signed off\nk: stopped at version 2 (")
	if !strings.Contains(out, "version 2 and all later ones are left out") || strings.Contains(out, "--version") {
		t.Errorf("a job that stops is told: %s", out)
	}
	run("bulk sign-off --all --below 4 --dry-run", 0, "stopped at version 2 (its sign-off was withdrawn")
	out = run("key sign-off k --below 4", 0, "warning: version 2 may still be needed: its sign-off was withdrawn")
	if !strings.Contains(out, "versions 1 to 3 signed off") {
		t.Errorf("a caller who may destroy did not go on: %s", out)
	}
	run("bulk retire --all --finished --destroy --reason r --yes --results "+filepath.Join(t.TempDir(), "job"), 0, "will be destroyed")
	run("key sign-off k --version 1", 2, "--version needs release 0.7 on every node and feature level 6")
	c.Server("n1").Intercept(withoutSignOffsByVersion)
	run("key sign-off k --version 1", 2, "--version needs release 0.7 on every node and feature level 6")
}

func TestAStoppedKeyAgreementPointsToReopen(t *testing.T) {
	_, run := atLevel(t, fsm.KeptLevel-1)
	run("key create k --algorithm ecdh-p256", 0, "")
	run("key deactivate k --reason old --yes", 0, "")
	run("level raise", 0, "")
	run("key show k", 0, "conclave key reopen k")
	run("key reopen k --reason archive", 0, "")
	if out := run("key show k", 0, ""); strings.Contains(out, "key reopen") {
		t.Errorf("after the reopening: %s", out)
	}
}

// withoutSignOffsByVersion answers as release 0.6 does. It uses any because gRPC's signature does.
func withoutSignOffsByVersion(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	if req, is := req.(*vaultpb.SignOffRequest); is {
		req.Version = 0
	}
	return handle(ctx, req)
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
