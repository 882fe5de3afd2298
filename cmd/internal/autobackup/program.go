package autobackup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/config"
)

// command is a program that takes each file on its standard input, as "restic backup --stdin" does. It keeps and removes them as it was told.
type command []string

// programTime bounds a program that hangs.
const programTime = 6 * time.Hour

// environment is what the node was started with. Settings of its HSM's module come in later, and are nobody else's.
var environment = os.Environ()

func (c command) put(ctx context.Context, name string, write func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithTimeout(ctx, programTime)
	defer cancel()
	args := make([]string, len(c))
	for i, a := range c {
		args[i] = strings.ReplaceAll(a, config.BackupName, name)
	}
	p := exec.CommandContext(ctx, args[0], args[1:]...)
	p.Env = environment
	var said tail
	p.Stdout, p.Stderr = &said, &said
	// A file that breaks off must not pass for a whole one: the program and all that it started end before their input does.
	p.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	p.Cancel = func() error { return syscall.Kill(-p.Process.Pid, syscall.SIGKILL) }
	p.WaitDelay = time.Second
	in, err := p.StdinPipe()
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return fmt.Errorf("backup.command: %w", err)
	}
	failed := write(ctx, in)
	if failed != nil && !errors.Is(failed, syscall.EPIPE) { // with a broken pipe the program has ended by itself, and says why
		cancel()
	} else {
		failed = errors.Join(failed, in.Close())
	}
	if err := p.Wait(); err != nil && (failed == nil || errors.Is(failed, syscall.EPIPE)) {
		return fmt.Errorf("backup.command: %s: %w: %s", args[0], err, said.text())
	}
	return failed
}

func (command) has(string) bool        { return true }
func (command) keep(int, string) error { return nil }

// tail is the end of what a program said.
type tail struct{ kept bytes.Buffer }

const maxTail = 1000

// Write implements io.Writer.
func (t *tail) Write(b []byte) (int, error) {
	t.kept.Write(b)
	if over := t.kept.Len() - maxTail; over > 0 {
		t.kept.Next(over)
	}
	return len(b), nil
}

func (t *tail) text() string { return strings.ToValidUTF8(strings.TrimSpace(t.kept.String()), "?") }
