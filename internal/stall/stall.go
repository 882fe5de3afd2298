// Package stall bounds calls on files that may never answer, such as those on a hard NFS mount whose server is gone.
// A node uses it for every path that its settings name outside the data directory.
//
// Nothing interrupts such a system call, so each call runs in a goroutine that the caller abandons at a deadline.
// Until an abandoned call has returned, further calls with the same path fail at once. A path therefore holds no more
// threads than it had concurrent callers, and a retry never runs beside the attempt that it repeats.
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
	// readLimit is shorter than the 15 seconds that the packaged unit gives a node to stop.
	readLimit = 10 * time.Second
	// writeLimit covers a dozen round trips and several fsyncs on a busy server.
	writeLimit = time.Minute
	// slowestRate, in bytes a second, extends writeLimit. The kernel accepts writes into its cache, and shows no progress while
	// one fsync sends them all. More frequent fsyncs would make a mounted object store upload the file again each time.
	slowestRate = 16 << 10
	// cleanupTime lets a cancelled write remove its draft, or a cancelled program be reaped.
	cleanupTime = 2 * time.Second
)

// abandoned counts the abandoned calls that have not returned, by path. It is global because their threads belong to the whole process.
var abandoned = struct {
	sync.Mutex
	calls map[string]int
}{calls: map[string]int{}}

// Read runs a call that examines path, or reads a small file there. A pipe or a terminal may wait for a person, so it
// has no deadline.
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

// Within runs a call with the caller's own time limit.
func Within(ctx context.Context, path string, limit time.Duration, call func() error) error {
	return run(ctx, path, limit, 0, func(*Progress) error { return call() })
}

// Write runs a call that changes files at path, or transfers large files. The call extends its deadline through Progress.
func Write(ctx context.Context, path string, call func(*Progress) error) error {
	return run(ctx, path, writeLimit, cleanupTime, call)
}

// Program runs a call that executes the named program, for as long as ctx allows. It first waits for the program's file,
// because an exec that hangs would block the garbage collector, and with it the whole process.
func Program(ctx context.Context, name string, call func() error) error {
	return run(ctx, name, readLimit, cleanupTime, func(p *Progress) error {
		_, _ = exec.LookPath(name) // the call reports a missing program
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
	counted := false // whether the call is counted in abandoned, whose lock guards this variable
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

// Progress moves the deadline of one call. It is not safe for concurrent use.
type Progress struct {
	deadline  *time.Timer
	limit     time.Duration
	cancelled func() error
}

// Transfer restarts the deadline. It also extends the limit, for the rest of the call, by the time that the given bytes may take.
func (p *Progress) Transfer(bytes int) {
	p.limit += time.Duration(bytes) * (time.Second / slowestRate)
	p.deadline.Reset(p.limit)
}

// Stream lets produce write to w. Only time spent in w counts towards the deadline. Writes fail once the call is cancelled or abandoned.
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
