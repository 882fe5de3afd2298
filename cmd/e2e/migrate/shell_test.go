package migrate_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// patience bounds each command and each wait. Generating RSA keys on a loaded machine takes long.
const patience = 3 * time.Minute

// shell runs command lines in one directory, with one program as conclave.
type shell struct {
	t   *testing.T
	dir string
	env []string
}

// with returns a shell with further variables.
func (s shell) with(env ...string) shell {
	s.env = append(append([]string{}, s.env...), env...)
	return s
}

func (s shell) command(ctx context.Context, line string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", `set -eo pipefail; conclave() { "$PROGRAM" "$@"; }; `+line)
	cmd.Dir, cmd.Env = s.dir, append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir}, s.env...)
	return cmd
}

func (s shell) run(line string) (code int, stdout, stderr string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := s.command(ctx, line)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &errs, time.Second
	if err := cmd.Run(); cmd.ProcessState == nil {
		s.t.Fatalf("%s: %v", line, err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), strings.Join(strings.Fields(errs.String()), " ")
}

func (s shell) ok(line string) string {
	s.t.Helper()
	code, out, errs := s.run(line)
	if code != 0 {
		s.t.Fatalf("%s: exit code %d: %s%s", line, code, out, errs)
	}
	return out
}

func (s shell) fails(line, saying string) {
	s.t.Helper()
	if code, _, errs := s.run(line); code == 0 || !strings.Contains(errs, saying) {
		s.t.Errorf("%s: exit code %d, and it does not say %q: %s", line, code, saying, errs)
	}
}

// await repeats a command until it succeeds.
func (s shell) await(line string) {
	s.t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(patience); ; <-tick.C {
		code, _, errs := s.run(line)
		if code == 0 {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%s: exit code %d: %s", line, code, errs)
		}
	}
}

// serve starts a conclave server command, and returns the function that stops it. The test's end stops it too.
func (s shell) serve(line string) (stop func()) {
	s.t.Helper()
	log, err := os.CreateTemp(s.dir, "server-*.log")
	must(s.t, err)
	cmd := s.command(context.Background(), `exec "$PROGRAM" `+strings.TrimPrefix(line, "conclave "))
	cmd.Stdout, cmd.Stderr = log, log
	must(s.t, cmd.Start())
	stop = func() {
		if cmd.ProcessState != nil {
			return
		}
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil || s.t.Failed() {
			text := read(s.t, log.Name())
			s.t.Errorf("%s: %v; its log ends with:\n%s", line, err, text[max(len(text)-2000, 0):])
		}
		must(s.t, log.Close())
	}
	s.t.Cleanup(stop)
	return stop
}
