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
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/system"
)

// command is a program that takes each file on its standard input, as "restic backup --stdin" does. It keeps and removes them as it was told.
type command struct {
	args  []string
	spool string // the directory in which a file is completed before the program starts
}

// programTime bounds a program that hangs.
const programTime = 6 * time.Hour

// environment is what the node was started with. Settings of its HSM's module come in later, and are nobody else's.
var environment = os.Environ()

func (c command) put(ctx context.Context, name string, write func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithTimeout(ctx, programTime)
	defer cancel()
	return stall.Program(ctx, c.args[0], func() error { return c.run(ctx, name, write) })
}

func (c command) run(ctx context.Context, name string, write func(context.Context, io.Writer) error) (err error) {
	in, err := newSpool(c.spool)
	if err != nil {
		return fmt.Errorf("making the input of backup.command: %w", err)
	}
	defer func() { err = errors.Join(err, in.close()) }()
	var size counter
	if err := write(ctx, io.MultiWriter(in, &size)); err != nil {
		return err
	}
	if _, err := in.Seek(0, io.SeekStart); err != nil {
		return err
	}
	args := make([]string, len(c.args))
	for i, a := range c.args {
		args[i] = strings.ReplaceAll(a, config.BackupName, name)
	}
	var said tail
	p := exec.CommandContext(ctx, args[0], args[1:]...)
	p.Env, p.Stdin, p.Stdout, p.Stderr = environment, in.File, &said, &said
	system.OwnGroup(p) // all that it starts is cancelled with it
	p.Cancel = func() error { return system.Kill(-p.Process.Pid) }
	p.WaitDelay = time.Second
	if err := p.Start(); err != nil {
		return fmt.Errorf("backup.command: %w", err)
	}
	if err = p.Wait(); err == nil {
		err = in.consumed(int64(size))
	}
	if err != nil {
		return fmt.Errorf("backup.command: %s: %w: %s", args[0], err, said.text())
	}
	return nil
}

func (command) has(context.Context, string) bool                       { return true }
func (command) keep(context.Context, int, time.Duration, string) error { return nil }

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
