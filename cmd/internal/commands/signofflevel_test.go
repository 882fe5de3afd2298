package commands_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/transporttest"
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
			Getenv: func(name string) string { return env[name] }, Commands: commands.With(ceremonies),
		}, strings.Fields(line))
		if code != want || !strings.Contains(out.String(), says) {
			t.Errorf("%s: exit code %d: %s", line, code, &out)
		}
		return out.String()
	}
}

func TestAStoppedKeyAgreementPointsToReopen(t *testing.T) {
	c, run := atLevel(t, fsm.KeptLevel-1)
	c.CreateKey("k", "ecdh-p256")
	c.Propose(fsm.ChangeKey{Name: "k", Action: fsm.ActionDeactivate, Reason: "old"})
	run("level raise", 0, "")
	run("key show k", 0, "conclave key reopen k")
	run("key reopen k --reason archive", 0, "")
	if out := run("key show k", 0, ""); strings.Contains(out, "key reopen") {
		t.Errorf("after the reopening: %s", out)
	}
}
