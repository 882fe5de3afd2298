package main

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/testgate"
)

// asProgram in the environment makes the test binary the conclave program, so that the tests need no second build.
const asProgram = "CONCLAVE_TEST_AS_PROGRAM=1"

func TestMain(m *testing.M) {
	if slices.Contains(os.Environ(), countAllocations) {
		os.Exit(runCounted())
	}
	if slices.Contains(os.Environ(), asProgram) {
		main()
	}
	os.Exit(testgate.Long(m).Run())
}

// shell runs the program in a directory, with no other environment than env.
type shell struct {
	t    *testing.T
	dir  string
	env  []string
	addr string // of the API of its node
}

// command splits line at spaces.
func (s *shell) command(ctx context.Context, line string) *exec.Cmd {
	program, err := os.Executable()
	s.check(err)
	cmd := exec.CommandContext(ctx, program, strings.Fields(line)...)
	cmd.Dir, cmd.Env = s.dir, append([]string{asProgram, "HOME=" + s.dir, "GORACE=atexit_sleep_ms=0"}, s.env...)
	return cmd
}

// try runs a command, and returns what it printed and its exit code.
func (s *shell) try(line string, stdin []byte) (stdout, stderr string, code int) {
	s.t.Helper()
	var out, errs bytes.Buffer
	cmd := s.command(s.t.Context(), line)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(stdin), &out, &errs
	if err := cmd.Run(); !errors.As(err, new(*exec.ExitError)) {
		s.check(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// exits runs a command that must end with an exit code, and returns its standard output.
func (s *shell) exits(want int, line string) string {
	s.t.Helper()
	stdout, stderr, code := s.try(line, nil)
	if code != want {
		s.t.Fatalf("conclave %s: exit code %d, want %d\n%s%s", line, code, want, stdout, stderr)
	}
	return stdout
}

func (s *shell) run(line string) string {
	s.t.Helper()
	return s.exits(0, line)
}

// start runs a command until the test ends.
func (s *shell) start(line string) {
	s.t.Helper()
	var output bytes.Buffer
	cmd := s.command(s.t.Context(), line)
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, 10*time.Second
	s.check(cmd.Start())
	s.t.Cleanup(func() {
		if err := cmd.Wait(); s.t.Failed() {
			s.t.Logf("conclave %s: %v\n%s", line, err, &output)
		}
	})
}

func (s *shell) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// eventually polls until a condition holds.
func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for tick := time.Tick(100 * time.Millisecond); !holds(); {
		select {
		case <-tick:
		case <-ctx.Done():
			t.Fatalf("waited in vain until %s", what)
		}
	}
}
