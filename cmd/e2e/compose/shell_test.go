package compose_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// repository is where the manual's commands are typed.
const repository = "../../.."

// commandTime bounds one command, building the image included.
const commandTime = 4 * time.Minute

func run(t testing.TB, environment []string, name string, args ...string) harness.Result {
	t.Helper()
	// Not the test's context: that has ended when the clean-up runs.
	r, err := harness.Shell{Dir: repository, Env: environment, Limit: commandTime}.Run(context.Background(), name, args...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// environ is what commands see: the caller's, because the docker program needs its own variables, without what settles Conclave.
func (c *containers) environ() []string {
	var all []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "CONCLAVE_") && !strings.HasPrefix(v, "COMPOSE_") {
			all = append(all, v)
		}
	}
	return append(all, c.settings...)
}

// shell runs commands as the manual has them, in the repository's folder. Only the name of the folder for the nodes' files differs.
func (c *containers) shell(t testing.TB, script string) harness.Result {
	t.Helper()
	script = strings.ReplaceAll(script, "compose-state", c.home)
	if _, err := os.Stat(filepath.Join(c.home, "env.sh")); err == nil {
		script = ". " + c.home + "/env.sh\n" + script
	}
	return run(t, c.environ(), "bash", "-euo", "pipefail", "-c", script)
}

func (c *containers) ok(t testing.TB, script string) string {
	t.Helper()
	o := c.shell(t, script)
	c.said = append(c.said, o)
	if o.Code != 0 {
		t.Fatalf("exit %d of\n%s\nstdout: %s\nstderr: %s", o.Code, script, o.Stdout, o.Stderr)
	}
	return o.Stdout
}

// exits demands an exit code of the program.
func (c *containers) exits(t testing.TB, code int, script string) {
	t.Helper()
	if o := c.shell(t, script); o.Code != code {
		t.Fatalf("exit %d, want %d, of\n%s\nstdout: %s\nstderr: %s", o.Code, code, script, o.Stdout, o.Stderr)
	}
}

// docker calls the engine.
func docker(t testing.TB, args ...string) string {
	t.Helper()
	o := run(t, os.Environ(), "docker", args...)
	if o.Code != 0 {
		t.Fatalf("docker %s: exit %d\n%s", strings.Join(args, " "), o.Code, o.Stderr)
	}
	return strings.TrimSpace(o.Stdout)
}
