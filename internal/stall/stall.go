// Package stall puts a time limit on file operations that may hang forever, such as those on a hard NFS mount whose server is gone. A node
// uses it for every configured path outside the data directory.
//
// A hung system call cannot be interrupted, so each call runs in its own goroutine, which the caller abandons at a deadline. Until an
// abandoned call has returned, further calls with the same path fail at once. A hung path therefore blocks at most one thread for each
// caller that was using it when it hung, and a retry never runs at the same time as the attempt that it repeats.
//
// An abandoned call may still take effect. After an error, the caller must not read variables that the call writes.
package stall

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// ErrHung means that a call has missed its deadline, or that an earlier call with the same path has not returned.
var ErrHung = errors.New("does not answer")

const (
	// readLimit is the time limit of a read. It is shorter than the 15 seconds that the packaged systemd unit gives a node to stop.
	readLimit = 10 * time.Second
	// writeLimit is the initial time limit of a write. It is enough for a dozen round trips and several fsyncs on a busy file server.
	writeLimit = time.Minute
	// slowestRate is the lowest transfer rate that is tolerated, in bytes a second. A write's time limit grows by the time that its bytes
	// take at this rate. That is necessary because the kernel accepts writes into its cache, and then shows no progress while one fsync
	// sends them all. More frequent fsyncs are no solution, because a mounted object store would upload the file again each time.
	slowestRate = 16 << 10
	// cleanupTime is how long the caller still waits for a call after its context is cancelled. In that time, a write can remove its
	// temporary file, or a program's process can be reaped.
	cleanupTime = 2 * time.Second
)

// abandoned counts, for each path, the calls that were given up on and are still running. It is global because the threads that these calls
// block belong to the whole process.
var abandoned = struct {
	sync.Mutex
	calls map[string]int
}{calls: map[string]int{}}

// Read runs a call that examines path or reads a small file there, and gives up after readLimit. If path is a pipe or a terminal, there is
// no deadline, because the read may be waiting for a person.
func Read[T any](ctx context.Context, path string, call func(path string) (T, error)) (T, error) {
	var result, none T
	read := func() (err error) {
		result, err = call(path)
		return err
	}
	err := run(ctx, path, readLimit, 0, func(p *Progress) error {
		if info, err := os.Stat(path); err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeCharDevice) != 0 {
			return p.runUntimed(read)
		}
		return read()
	})
	if err != nil {
		return none, err
	}
	return result, nil
}

// Within runs a call that uses path, and gives up after the given time limit.
func Within(ctx context.Context, path string, limit time.Duration, call func() error) error {
	return run(ctx, path, limit, 0, func(*Progress) error { return call() })
}

// Write runs a call that changes files at path, or transfers large files. The call extends its deadline through Progress.
func Write(ctx context.Context, path string, call func(*Progress) error) error {
	return run(ctx, path, writeLimit, cleanupTime, call)
}

// Program runs a call that executes the named program. The program may run for as long as ctx allows. Before the call, Program
// checks under a deadline that the program's file is reachable, because an exec that hangs would block the garbage collector, and
// with it the whole process.
func Program(ctx context.Context, name string, call func() error) error {
	return run(ctx, name, readLimit, cleanupTime, func(p *Progress) error {
		_, _ = exec.LookPath(name) // only a hang matters here; if the program is missing, call reports that
		return p.runUntimed(call)
	})
}

func run(ctx context.Context, path string, limit, cleanup time.Duration, call func(*Progress) error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", path, context.Cause(ctx))
	}
	hung := fmt.Errorf("%s %w; check the disk or the server that it is on", path, ErrHung)
	abandoned.Lock()
	stuck := abandoned.calls[path] > 0
	abandoned.Unlock()
	if stuck {
		return hung
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &Progress{deadline: time.NewTimer(limit), limit: limit, cancelled: ctx.Err}
	defer p.deadline.Stop()
	done := make(chan error, 1)
	// counted becomes true when this call is added to abandoned.calls. The mutex in abandoned guards it.
	counted := false
	go func() {
		err := call(p)
		abandoned.Lock()
		defer abandoned.Unlock()
		if counted {
			abandoned.calls[path]--
		}
		done <- err
	}()
	why := hung
	select {
	case err := <-done:
		return err
	case <-p.deadline.C:
	case <-ctx.Done():
		why = fmt.Errorf("%s: %w", path, context.Cause(ctx))
		select {
		case err := <-done:
			return err
		case <-time.After(cleanup):
		}
	}
	abandoned.Lock()
	defer abandoned.Unlock()
	if len(done) > 0 {
		return <-done
	}
	counted = true
	abandoned.calls[path]++
	return why
}

// Progress lets a running call postpone its deadline for as long as it makes progress. It is not safe for concurrent use.
type Progress struct {
	deadline  *time.Timer
	limit     time.Duration
	cancelled func() error
}

// Transfer announces that the call is about to transfer the given number of bytes, and restarts the call's timer. For the rest of the call,
// the time limit is longer by the time that these bytes take at slowestRate.
func (p *Progress) Transfer(bytes int) {
	p.limit += time.Duration(bytes) * (time.Second / slowestRate)
	p.deadline.Reset(p.limit)
}

// Stream calls produce with a writer that forwards to w. Only the time spent writing to w counts towards the deadline, so produce itself
// may be slow. Writes fail once the call is cancelled or abandoned.
func (p *Progress) Stream(w io.Writer, produce func(io.Writer) error) error {
	return p.runUntimed(func() error { return produce(timedWriter{w, p}) })
}

func (p *Progress) runUntimed(work func() error) error {
	p.deadline.Stop()
	defer p.Transfer(0)
	if err := p.cancelled(); err != nil {
		return err
	}
	return work()
}

type timedWriter struct {
	to       io.Writer
	progress *Progress
}

// Write implements io.Writer.
func (w timedWriter) Write(b []byte) (int, error) {
	if err := w.progress.cancelled(); err != nil {
		return 0, err
	}
	w.progress.Transfer(len(b))
	defer w.progress.deadline.Stop()
	return w.to.Write(b)
}
