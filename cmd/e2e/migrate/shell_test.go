package migrate_test

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
)

// shell runs command lines in one directory, with the program in $PROGRAM as conclave.
type shell struct {
	harness.Shell
	t *testing.T
}

func newShell(t *testing.T, dir string) shell {
	return shell{harness.Shell{Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}}, t}
}

// with returns a shell with further variables.
func (s shell) with(env ...string) shell { return shell{s.With(env...), s.t} }

// run undoes the wrapping of the lines on stderr.
func (s shell) run(line string) harness.Result {
	s.t.Helper()
	r, err := s.Script(s.t.Context(), `conclave() { "$PROGRAM" "$@"; }; `+line)
	must(s.t, err)
	r.Stderr = strings.Join(strings.Fields(r.Stderr), " ")
	return r
}

func (s shell) ok(line string) string {
	s.t.Helper()
	r := s.run(line)
	if r.Code != 0 {
		s.t.Fatalf("%s: exit code %d: %s%s", line, r.Code, r.Stdout, r.Stderr)
	}
	return r.Stdout
}

func (s shell) fails(line, saying string) {
	s.t.Helper()
	if r := s.run(line); r.Code == 0 || !strings.Contains(r.Stderr, saying) {
		s.t.Errorf("%s: exit code %d, and it does not say %q: %s", line, r.Code, saying, r.Stderr)
	}
}

// await repeats a command until it succeeds.
func (s shell) await(line string) {
	s.t.Helper()
	harness.Eventually(s.t, harness.Patience, line, func() error {
		if r := s.run(line); r.Code != 0 {
			return fmt.Errorf("exit code %d: %s", r.Code, r.Stderr)
		}
		return nil
	})
}

// serve starts a conclave server command, and returns the function that stops it. The test's end stops it too.
func (s shell) serve(line string) (stop func()) {
	s.t.Helper()
	server, err := harness.Start(s.Command("bash", "-c", `exec "$PROGRAM" `+strings.TrimPrefix(line, "conclave ")))
	must(s.t, err)
	stop = sync.OnceFunc(func() {
		if code, err := server.Stop(harness.Patience); code != 0 || err != nil || s.t.Failed() {
			s.t.Errorf("%s: exit code %d, %v; its log ends with:\n%s", line, code, err, harness.Tail(server.Output()))
		}
	})
	s.t.Cleanup(stop)
	return stop
}
