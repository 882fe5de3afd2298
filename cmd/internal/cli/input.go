package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
)

// Interrupted keeps Ctrl-C from looking like a cluster that does not answer.
func Interrupted(err error) error {
	if errors.Is(err, context.Canceled) {
		return terminal.ErrInterrupted
	}
	return err
}

// input is a file or stdin of any size. It shows how much was read, and a read that waits ends with the context.
type input struct {
	ctx      context.Context
	env      *Env
	hasBytes bool // a read has returned some
	src      io.Reader
	opened   *os.File  // nil for stdin
	regular  bool      // a read never waits for another program
	began    time.Time // zero once the end was seen
	Progress *meter
}

func OpenInput(ctx context.Context, e *Env, path string) (*input, error) {
	in := &input{ctx: ctx, env: e, src: e.Deps.Stdin, began: time.Now()}
	if path != StandardStream {
		f, err := terminal.Await(ctx, func() (*os.File, error) { return os.Open(path) }) // a named pipe waits for its writer
		if _, is := errors.AsType[*os.PathError](err); is {
			err = BadArgument(err.Error(), "")
		}
		if err != nil {
			return nil, fmt.Errorf("reading the input: %w", err)
		}
		in.src, in.opened = f, f
	}
	var size int64
	if f, ok := in.src.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			in.regular, size = true, info.Size()
		}
	}
	in.Progress = NewMeter(e, size, 1<<20, "MiB")
	if IsTerminal(in.src) { // somebody types there
		in.Progress.End()
	}
	return in, nil
}

// Read implements io.Reader.
func (in *input) Read(b []byte) (n int, err error) {
	if in.regular {
		n, err = in.src.Read(b)
	} else {
		n, err = terminal.Await(in.ctx, func() (int, error) { return in.src.Read(b) })
	}
	in.Progress.Add(int64(n))
	in.hasBytes = in.hasBytes || n > 0
	if err == io.EOF {
		in.Progress.End()
		if !in.hasBytes {
			in.env.emptyInput = true
		}
		if !in.regular && !in.began.IsZero() {
			awaitInterrupt(in.ctx, in.began)
			in.began = time.Time{}
		}
		err = cmp.Or(in.ctx.Err(), err)
	} else if err != nil {
		err = fmt.Errorf("reading the input: %w", err)
	}
	return n, err
}

func (in *input) Close() {
	in.Progress.End()
	if in.opened != nil {
		_ = in.opened.Close() // it was only read
	}
}
