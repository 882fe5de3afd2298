package upgrade_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
)

// The two programs, and the feature level of the older one.
var released, current string

const releasedLevel = 1

// patience bounds every wait. It is long because a busy machine must not fail the test.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	if err := withPrograms(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func withPrograms(m *testing.M) (err error) {
	if released, err = releases.Level1.Program(context.Background()); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "conclave-upgrade-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	current = filepath.Join(dir, "conclave")
	if out, err := exec.Command("go", "build", "-o", current, "github.com/conclave-vault/conclave/cmd/conclave").CombinedOutput(); err != nil {
		return fmt.Errorf("building the program: %w\n%s", err, out)
	}
	m.Run()
	return nil
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

// eventually polls until try succeeds, and fails with its last error.
func eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	deadline := time.Now().Add(patience)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not within %s: %v", what, patience, err)
		}
		<-time.After(50 * time.Millisecond)
	}
}

// shell runs one of the two programs as a command line client.
type shell struct {
	t       *testing.T
	program string
	dir     string
	env     []string
}

// result is how a command ended.
type result struct {
	code           int
	stdout, stderr string
}

func (s shell) with(env ...string) shell {
	s.env = append(s.env[:len(s.env):len(s.env)], env...) // of two values for one name, the last one counts
	return s
}

func (s shell) at(n *node) shell { return s.with("CONCLAVE_ADDR=" + n.API) }

// as uses the certificate that `pki issue` wrote for a user.
func (s shell) as(user string) shell {
	return s.with("CONCLAVE_CERT="+user+".crt", "CONCLAVE_KEY="+user+".key")
}

// run splits a command line at spaces. More are further arguments, which may contain spaces.
func (s shell) run(line string, more ...string) result {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.program, append(strings.Fields(line), more...)...)
	var stdout, stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = s.dir, s.env, &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatal(err)
	}
	return result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String()}
}

// exits demands an exit code, and a text on stderr.
func (s shell) exits(code int, says, line string, more ...string) result {
	s.t.Helper()
	r := s.run(line, more...)
	if r.code != code || !strings.Contains(r.stderr, says) {
		s.t.Fatalf("%s %s %q: exit %d, want %d and %q\n%s%s", s.program, line, more, r.code, code, says, r.stdout, r.stderr)
	}
	return r
}

// ok runs commands that must succeed, one on each line, and returns the output of the last.
func (s shell) ok(lines string) (stdout string) {
	s.t.Helper()
	for line := range strings.Lines(strings.TrimSpace(lines)) {
		stdout = s.exits(0, "", strings.TrimSpace(line)).stdout
	}
	return strings.TrimSpace(stdout)
}

func decode[T any](s shell, line string) (document T) {
	s.t.Helper()
	must(s.t, json.Unmarshal([]byte(s.ok(line+" -o json")), &document))
	return document
}

// process is a server, or `conclave dev`. It ends with the test.
type process struct {
	cmd  *exec.Cmd
	log  string // the file with its output
	done chan struct{}
}

func spawn(s shell, args ...string) *process {
	s.t.Helper()
	log, err := os.CreateTemp(s.dir, args[0]+"-*.log")
	must(s.t, err)
	p := &process{cmd: exec.Command(s.program, args...), log: log.Name(), done: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env, p.cmd.Stdout, p.cmd.Stderr = s.dir, s.env, log, log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		defer close(p.done)
		runtime.LockOSThread() // the death signal is sent when the starting thread ends, so that thread waits for the process
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		started <- err
		if err == nil {
			_ = p.cmd.Wait() // the callers look at the exit code
		}
	}()
	must(s.t, errors.Join(<-started, log.Close()))
	s.t.Cleanup(func() {
		_ = p.cmd.Process.Signal(syscall.SIGTERM) // it may have ended already
		p.wait(s.t)
		if s.t.Failed() {
			var tail []string
			for line := range strings.Lines(read(s.t, p.log)) {
				if !strings.Contains(line, "level=DEBUG") {
					tail = append(tail, line)
				}
			}
			s.t.Logf("%s ended with:\n%s", p.cmd, strings.Join(tail[max(0, len(tail)-10):], ""))
		}
	})
	return p
}

// wait returns the exit code.
func (p *process) wait(t *testing.T) int {
	t.Helper()
	select {
	case <-p.done:
	case <-time.After(patience):
		t.Errorf("%s did not end; killing it: %v", p.cmd, p.cmd.Process.Kill())
		<-p.done
	}
	return p.cmd.ProcessState.ExitCode()
}

func (p *process) stop(t *testing.T) {
	t.Helper()
	must(t, p.cmd.Process.Signal(syscall.SIGTERM))
	if code := p.wait(t); code != 0 {
		t.Fatalf("%s: exit %d after SIGTERM", p.cmd, code)
	}
}

// says waits for a text in the output of the running process.
func (p *process) says(t *testing.T, text string) {
	t.Helper()
	eventually(t, fmt.Sprintf("%s says %q", p.cmd, text), func() error {
		if strings.Contains(read(t, p.log), text) {
			return nil
		}
		select {
		case <-p.done:
			t.Fatalf("%s ended without saying %q", p.cmd, text)
		default:
		}
		return errors.New("it has not")
	})
}

// refuses waits until the process has ended with an error that contains a text.
func (p *process) refuses(t *testing.T, text string) {
	t.Helper()
	if code := p.wait(t); code <= 0 || !strings.Contains(read(t, p.log), text) {
		t.Fatalf("%s: exit %d, want an error that says %q", p.cmd, code, text)
	}
}
