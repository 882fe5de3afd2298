package cli

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/vault/wholefile"
)

const (
	// maxMessage is what the cluster accepts in one call: the HSM sees the whole message.
	maxMessage = 1 << 20
	// maxCiphertext adds room for what a ciphertext carries: key id, version, nonce, tag.
	maxCiphertext = maxMessage + 4096
	// standard input and output by the name that users know.
	standardStream = "-"
	// maxSignalDelay is how much later than the end of a pipe a signal may come through, on a busy machine.
	maxSignalDelay = 250 * time.Millisecond
)

// readInput reads a file or stdin, at most limit bytes; instead says what to do with more.
func (e *Env) readInput(path string, limit int, instead string) ([]byte, error) {
	data, err := terminal.Await(e.ctx, func() ([]byte, error) {
		in, began := e.deps.Stdin, time.Now()
		if path != standardStream {
			f, err := os.Open(path)
			if err != nil {
				return nil, badArgument(err.Error(), "")
			}
			defer f.Close()
			in = f
		}
		defer awaitInterrupt(e.ctx, began)
		return io.ReadAll(io.LimitReader(in, int64(limit)+1))
	})
	if err = cmp.Or(err, interrupted(e.ctx.Err())); err != nil {
		clear(data)
		return nil, fmt.Errorf("reading the input: %w", err)
	}
	if len(data) > limit {
		clear(data)
		return nil, badArgument(fmt.Sprintf("the input is larger than the limit of %d bytes", limit), instead)
	}
	return data, nil
}

// collectEarly keeps the heap close to the live data while a large file is parsed. By default it would grow to twice that.
func collectEarly() (restore func()) {
	usual := debug.SetGCPercent(20)
	return func() { debug.SetGCPercent(usual) }
}

// awaitInterrupt gives a signal the time to end ctx, after the end of an input. Ctrl-C also ends the program that fills the pipe, and that end may be seen
// first: half an input would pass for the whole. It waits no longer than the input took, so that "echo | conclave" stays fast.
func awaitInterrupt(ctx context.Context, began time.Time) {
	select {
	case <-ctx.Done():
	case <-time.After(min(time.Since(began), maxSignalDelay)):
	}
}

// writeOutput writes data to a file or stdout.
func (e *Env) writeOutput(path string, data []byte) error {
	return e.stream(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// stream writes to stdout, a device or a pipe, or to a file that is replaced in one step and that only its owner may read: half a
// plaintext, or one that others can read, must never be there.
func (e *Env) stream(path string, write func(io.Writer) error) error {
	write = textOnTerminals(write)
	if path == standardStream {
		return write(e.deps.Stdout)
	}
	if err := e.mayReplace(path); err != nil {
		return err
	}
	return notWritten(path, terminal.Write(e.ctx, path, func() error { return wholefile.Write(path, write) }))
}

// sameFile reports whether two paths lead to one file, which need not be there yet.
func sameFile(a, b string) bool {
	one, errOne := os.Stat(a)
	two, errTwo := os.Stat(b)
	if errOne == nil || errTwo == nil {
		return errOne == errTwo && os.SameFile(one, two)
	}
	return a == b || filepath.Base(a) == filepath.Base(b) && sameFile(filepath.Dir(a), filepath.Dir(b))
}

// oneFile reports whether a result goes to the file that is read. Each is a path or a standard stream, which the shell may have led to a file.
func oneFile(e *Env, in, out string) bool {
	stat := func(path string, stream any) (info fs.FileInfo) { // nil is the same as nothing
		if path != standardStream && path != "" {
			info, _ = os.Stat(path)
		} else if f, is := stream.(*os.File); is {
			info, _ = f.Stat()
		}
		return info
	}
	read := stat(in, e.deps.Stdin)
	return in != "" && read != nil && read.Mode().IsRegular() && os.SameFile(read, stat(out, e.deps.Stdout))
}

// spareInput refuses an output that is the input, for results from which whoever has them cannot make the input again.
func spareInput(e *Env, in, out, result, ending string) error {
	switch {
	case !oneFile(e, in, out):
		return nil
	case out == "" || out == standardStream:
		return badArgument("the "+result+" would be added to the file that it is made of", "--out FILE"+ending)
	}
	return badArgument("the "+result+" would replace the file that it is made of", "--out "+out+ending)
}

// Create is stream for what must not take another file's place.
func (e *Env) Create(path string, write func(io.Writer) error) error {
	if path == standardStream {
		return write(e.deps.Stdout)
	}
	return notWritten(path, terminal.Write(e.ctx, path, func() error { return wholefile.CreateBy(path, write) }))
}

// createFile writes a file that must not exist yet: a private key or token is never overwritten.
func createFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error {
	return notWritten(path, terminal.Write(ctx, path, func() error { return wholefile.Create(path, data, mode) }))
}

// notWritten says what to do where a file cannot be.
func notWritten(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return badArgument(path+" exists already and is not overwritten", "another --out, or move the file away")
	case errors.Is(err, wholefile.ErrDirectory):
		return badArgument(path+" is a directory, and a file is to be written", "--out "+filepath.Join(path, "FILE"))
	}
	return err
}

// decodeBase64 reads an argument in the form in which the program prints bytes.
func decodeBase64(flag, text string) ([]byte, error) {
	data, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, badArgument(fmt.Sprintf("--%s is not standard padded base64: %v", flag, err), "")
	}
	if len(data) == 0 {
		return nil, badArgument(fmt.Sprintf("--%s is empty", flag), "")
	}
	return data, nil
}
