package harness

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Patience is the default time limit. It is long because a busy machine must not fail a test.
const Patience = 3 * time.Minute

// Shell holds the conditions under which commands run. It is a value: copy it to change it.
type Shell struct {
	Dir   string        // the working directory; empty means the caller's
	Env   []string      // NAME=value, where the last value of a name counts; nil means the caller's environment
	Stdin []byte        // the standard input of each command
	Limit time.Duration // the time limit of each command; zero means Patience
}

// Result is what a command left when it exited.
type Result struct {
	Code           int // -1 if a signal killed the command
	Stdout, Stderr string
}

// With returns a copy of the shell that has further variables, each given as NAME=value.
func (s Shell) With(env ...string) Shell {
	if s.Env == nil {
		s.Env = os.Environ()
	}
	s.Env = append(slices.Clip(s.Env), env...)
	return s
}

// Command prepares a command for [Start] or [StartLogged].
func (s Shell) Command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Env = s.Dir, s.Env
	if s.Stdin != nil {
		cmd.Stdin = bytes.NewReader(s.Stdin)
	}
	return cmd
}

// Run runs a command until it exits. Run fails only if the command cannot start, or if the time limit or ctx
// expires first. It then kills the command's process group, and returns the output so far with the code -1.
func (s Shell) Run(ctx context.Context, name string, args ...string) (Result, error) {
	if err := ctx.Err(); err != nil {
		return Result{Code: -1}, fmt.Errorf("starting %s: %w", name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.Limit, Patience))
	defer cancel()
	cmd := s.Command(name, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p, err := Start(cmd)
	if err != nil {
		return Result{Code: -1}, err
	}
	select {
	case <-p.done:
		return Result{cmd.ProcessState.ExitCode(), p.Stdout(), p.Stderr()}, nil
	case <-ctx.Done():
		_ = syscall.Kill(-p.Pid(), syscall.SIGKILL) // it may have exited just now
		p.Kill()
		return Result{-1, p.Stdout(), p.Stderr()}, fmt.Errorf("%s: %w; its output ends with:\n%s", p, ctx.Err(), Tail(p.Output()))
	}
}

// Script is Run for a bash script. The script stops at the first command that fails, in a pipeline too, and at an unset variable.
func (s Shell) Script(ctx context.Context, script string) (Result, error) {
	return s.Run(ctx, "bash", "-euo", "pipefail", "-c", script)
}

// Output runs a command that must exit with code 0, and returns its standard output.
func (s Shell) Output(ctx context.Context, name string, args ...string) (string, error) {
	r, err := s.Run(ctx, name, args...)
	if err == nil && r.Code != 0 {
		err = fmt.Errorf("%s %s: exit code %d: %s", name, strings.Join(args, " "), r.Code, strings.TrimSpace(r.Stderr))
	}
	return r.Stdout, err
}
