package harness

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// pipeLimit bounds the wait for output after a process has exited, because a child of that process may keep its pipes open.
const pipeLimit = 10 * time.Second

// Process is a child process. Its methods are safe for concurrent use.
type Process struct {
	cmd                  *exec.Cmd
	stdout, stderr, both Buffer
	log                  string // the file that has the output instead, if any
	logStart             int    // how many bytes of that file earlier processes wrote
	done                 chan struct{}
}

// Start starts cmd, and collects each output stream that cmd does not send elsewhere. The caller must not call cmd.Wait.
func Start(cmd *exec.Cmd) (*Process, error) { return start(&Process{cmd: cmd}) }

// StartLogged starts cmd, and appends both of its output streams to a file.
func StartLogged(cmd *exec.Cmd, path string) (*Process, error) {
	log, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }() // only the child writes, through its own descriptor
	info, err := log.Stat()
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = log, log
	return start(&Process{cmd: cmd, log: path, logStart: int(info.Size())})
}

func start(p *Process) (*Process, error) {
	cmd := p.cmd
	if cmd.Stdout == nil {
		cmd.Stdout = io.MultiWriter(&p.stdout, &p.both)
	}
	if cmd.Stderr == nil {
		cmd.Stderr = io.MultiWriter(&p.stderr, &p.both)
	}
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig, cmd.WaitDelay = syscall.SIGKILL, pipeLimit
	p.done = make(chan struct{})
	started := make(chan error)
	go func() {
		// The kernel sends the death signal when the thread that started the process exits, so that thread waits for the process.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.done)
		err := cmd.Start()
		started <- err
		if err == nil {
			_ = cmd.Wait() // callers look at the exit code
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting %s: %w", p, err)
	}
	return p, nil
}

// String returns the command line.
func (p *Process) String() string { return strings.Join(p.cmd.Args, " ") }

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Stdout returns what Start has collected from standard output so far.
func (p *Process) Stdout() string { return p.stdout.String() }

// Stderr returns what Start has collected from standard error so far.
func (p *Process) Stderr() string { return p.stderr.String() }

// Output returns what the process has written to both streams so far. After StartLogged, that is the log from the point at which the
// process started, or the reason why the log cannot be read.
func (p *Process) Output() string {
	if p.log == "" {
		return p.both.String()
	}
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[min(p.logStart, len(text)):])
}

// Running reports whether the process has not exited yet. A nil Process is not running.
func (p *Process) Running() bool {
	if p == nil {
		return false
	}
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends a signal. The error wraps os.ErrProcessDone if the process has exited.
func (p *Process) Signal(s syscall.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signalling %s: %w", p, err)
	}
	return nil
}

// Wait waits for the process to exit, and returns its exit code, or -1 if a signal killed it. After an error it is still running.
func (p *Process) Wait(within time.Duration) (code int, err error) {
	select {
	case <-p.done:
		return p.cmd.ProcessState.ExitCode(), nil
	case <-time.After(within):
		return -1, fmt.Errorf("%s has not exited within %s; its output ends with:\n%s", p, within, Tail(p.Output()))
	}
}

// Stop sends SIGTERM and returns the exit code. If the process does not exit in time, Stop kills it and returns an error. Stopping a
// process that has exited is not an error.
func (p *Process) Stop(within time.Duration) (code int, err error) {
	_ = p.Signal(syscall.SIGTERM) // it may have exited
	if code, err = p.Wait(within); err != nil {
		p.Kill()
	}
	return code, err
}

// Kill sends SIGKILL, and waits until the process has exited.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL) // it may have exited
	<-p.done
}

// Await waits until the output contains one of the texts. It fails at once if the process exits without writing any.
// It looks more often than [Poll], because callers use it to interrupt a process at a certain step.
func (p *Process) Await(ctx context.Context, within time.Duration, texts ...string) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		running := p.Running() // read first, so that the output of a process that has exited is complete
		output := p.Output()
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(output, text) }) {
			return nil
		}
		if !running {
			return fmt.Errorf("%s exited with code %d, and did not write %q; its output ends with:\n%s",
				p, p.cmd.ProcessState.ExitCode(), texts, Tail(output))
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%s did not write %q within %s; its output ends with:\n%s", p, texts, within, Tail(output))
		}
	}
}

// Tail returns as much of the end of a log as belongs in an error message.
func Tail(log string) string { return log[max(0, len(log)-2000):] }

// Buffer collects text. One goroutine can read it while others write.
type Buffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}
