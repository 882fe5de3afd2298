package upgrade_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
)

// servingLevel is the lowest feature level at which this build serves applications, and mixes with the nodes of a release.
const servingLevel = 7

func compared(t *testing.T) []releases.Release {
	t.Helper()
	all, err := releases.Compared()
	must(t, err)
	return all
}

// fromEach runs a test for each of some releases, in parallel.
func fromEach(t *testing.T, all []releases.Release, test func(*testing.T, releases.Release)) {
	t.Parallel()
	for _, release := range all {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			test(t, release)
		})
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t testing.TB, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

// eventually polls until try succeeds, and fails with its last error.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	harness.Eventually(t, harness.Patience, what, try)
}

// shell runs one of the two programs as a command line client.
type shell struct {
	harness.Shell
	t       *testing.T
	program string
	early   bool // the program is release 0.2 or 0.3
}

// earlySpellings has the names that some commands have in releases 0.2 and 0.3.
var earlySpellings = strings.NewReplacer(
	"key show", "key get", "class show", "class get", "grant list", "grants list", "client-cert", "pki",
)

func (s shell) with(env ...string) shell {
	s.Shell = s.With(env...)
	return s
}

func (s shell) at(n *node) shell { return s.with("CONCLAVE_ADDR=" + n.API) }

// as uses the certificate that `client-cert issue` wrote for a user.
func (s shell) as(user string) shell {
	return s.with("CONCLAVE_CERT="+user+".crt", "CONCLAVE_KEY="+user+".key")
}

// run splits a command line at spaces. More are further arguments, which may contain spaces.
func (s shell) run(line string, more ...string) harness.Result {
	s.t.Helper()
	if s.early {
		line = earlySpellings.Replace(line)
	}
	r, err := s.Run(s.t.Context(), s.program, append(strings.Fields(line), more...)...)
	must(s.t, err)
	return r
}

// exits demands an exit code, and a text on stderr.
func (s shell) exits(code int, says, line string, more ...string) harness.Result {
	s.t.Helper()
	r := s.run(line, more...)
	if r.Code != code || !strings.Contains(r.Stderr, says) {
		s.t.Fatalf("%s %s %q: exit %d, want %d and %q\n%s%s", s.program, line, more, r.Code, code, says, r.Stdout, r.Stderr)
	}
	return r
}

// ok runs commands that must succeed, one on each line, and returns the output of the last.
func (s shell) ok(lines string) (stdout string) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		stdout = s.exits(0, "", strings.TrimSpace(line)).Stdout
	}
	return strings.TrimSpace(stdout)
}

func decode[T any](s shell, line string) (document T) {
	s.t.Helper()
	must(s.t, json.Unmarshal([]byte(s.ok(line+" -o json")), &document))
	return document
}

// process is a server, or `conclave dev`. It stops with the test.
type process struct{ *harness.Process }

func spawn(s shell, args ...string) process {
	s.t.Helper()
	p, err := harness.Start(s.Command(s.program, args...))
	must(s.t, err)
	s.t.Cleanup(func() {
		if _, err := p.Stop(harness.Patience); err != nil {
			s.t.Error(err)
		}
		for _, alarm := range harness.FalseAlarms {
			if strings.Contains(p.Output(), alarm) {
				s.t.Errorf("%s has logged %s", p, alarm)
			}
		}
		if s.t.Failed() {
			s.t.Logf("%s ended with:\n%s", p, harness.Tail(debugLine.ReplaceAllString(p.Output(), "")))
		}
	})
	return process{p}
}

var debugLine = regexp.MustCompile(`(?m)^.*level=DEBUG.*\n`)

func (p process) stop(t *testing.T) {
	t.Helper()
	if code, err := p.Stop(harness.Patience); code != 0 || err != nil {
		t.Fatalf("%s: exit %d after SIGTERM: %v", p, code, err)
	}
}

// says waits for a text in the output of the running process.
func (p process) says(t *testing.T, text string) {
	t.Helper()
	must(t, p.Await(t.Context(), harness.Patience, text))
}

// refuses waits until the process has exited with an error that contains a text.
func (p process) refuses(t *testing.T, text string) {
	t.Helper()
	if code, err := p.Wait(harness.Patience); code <= 0 || !strings.Contains(p.Output(), text) {
		t.Fatalf("%s: exit %d (%v), want an error that says %q", p, code, err, text)
	}
}
