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
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

const (
	// MaxMessage is what the cluster accepts in one call: the HSM sees the whole message.
	MaxMessage = 1 << 20
	// MaxCiphertext adds room for what a ciphertext carries: key id, version, nonce, tag.
	MaxCiphertext = MaxMessage + 4096
	// standard input and output by the name that users know.
	StandardStream = "-"
	// maxSignalDelay is how much later than the end of a pipe a signal may come through, on a busy machine.
	maxSignalDelay = 250 * time.Millisecond
)

// ReadInput reads a file or stdin, at most limit bytes; instead says what to do with more.
func (e *Env) ReadInput(path string, limit int, instead string) ([]byte, error) {
	data, err := terminal.Await(e.Ctx, func() ([]byte, error) {
		in, began := e.Deps.Stdin, time.Now()
		if path != StandardStream {
			f, err := os.Open(path)
			if err != nil {
				return nil, BadArgument(err.Error(), "")
			}
			defer f.Close()
			in = f
		}
		defer awaitInterrupt(e.Ctx, began)
		return io.ReadAll(io.LimitReader(in, int64(limit)+1))
	})
	if err = cmp.Or(err, Interrupted(e.Ctx.Err())); err != nil {
		clear(data)
		return nil, fmt.Errorf("reading the input: %w", err)
	}
	if len(data) > limit {
		clear(data)
		return nil, BadArgument(fmt.Sprintf("the input is larger than the limit of %d bytes", limit), instead)
	}
	if len(data) == 0 {
		e.emptyInput = true
	}
	return data, nil
}

// CollectEarly keeps the heap close to the live data while a large file is parsed. By default it would grow to twice that.
func CollectEarly() (restore func()) {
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

// WriteOutput writes data to a file or stdout.
func (e *Env) WriteOutput(path string, data []byte) error {
	return e.Stream(path, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// Stream writes to stdout, a device or a pipe, or to a file that is replaced in one step and that only its owner may read: half a
// plaintext, or one that others can read, must never be there.
//
// The result of an empty input replaces no file that has content. The program that feeds a pipe has then usually failed, and the file
// may be the last good copy.
func (e *Env) Stream(path string, write func(io.Writer) error) error {
	write = textOnTerminals(write)
	if path == StandardStream {
		return write(e.Deps.Stdout)
	}
	if err := MayReplace(path); err != nil {
		return err
	}
	info, err := os.Stat(path)
	hasContent := err == nil && wholefile.IsFile(info) && info.Size() > 0
	err = terminal.Write(e.Ctx, path, func() error {
		return wholefile.Write(path, func(w io.Writer) error {
			if err := write(w); err != nil || !hasContent || !e.emptyInput { // write may be what reads the input
				return err
			}
			return errEmptyInput
		})
	})
	if errors.Is(err, errEmptyInput) {
		return BadArgument(fmt.Sprintf("%v, so %s is not replaced", errEmptyInput, path),
			"check the program that produces the input; if it is meant to be empty, remove the file first")
	}
	return NotWritten(path, err)
}

var errEmptyInput = errors.New("the input is empty")

// SameFile reports whether two paths lead to one file, which need not be there yet.
func SameFile(a, b string) bool {
	one, errOne := os.Stat(a)
	two, errTwo := os.Stat(b)
	if errOne == nil || errTwo == nil {
		return errOne == errTwo && os.SameFile(one, two)
	}
	return a == b || filepath.Base(a) == filepath.Base(b) && SameFile(filepath.Dir(a), filepath.Dir(b))
}

// OneFile reports whether a result goes to the file that is read. Each is a path or a standard stream, which the shell may have led to a file.
func OneFile(e *Env, in, out string) bool {
	stat := func(path string, stream any) (info fs.FileInfo) { // nil is the same as nothing
		if path != StandardStream && path != "" {
			info, _ = os.Stat(path)
		} else if f, is := stream.(*os.File); is {
			info, _ = f.Stat()
		}
		return info
	}
	read := stat(in, e.Deps.Stdin)
	return in != "" && read != nil && read.Mode().IsRegular() && os.SameFile(read, stat(out, e.Deps.Stdout))
}

// SpareInput refuses an output that is the input, for results from which whoever has them cannot make the input again.
func SpareInput(e *Env, in, out, result, ending string) error {
	switch {
	case !OneFile(e, in, out):
		return nil
	case out == "" || out == StandardStream:
		return BadArgument("the "+result+" would be appended to the input file", "--out FILE"+ending)
	}
	return BadArgument("the "+result+" would replace the input file", suggest.Command("--out %s", out+ending))
}

// Create is stream for what must not take another file's place.
func (e *Env) Create(path string, write func(io.Writer) error) error {
	if path == StandardStream {
		return write(e.Deps.Stdout)
	}
	return NotWritten(path, terminal.Write(e.Ctx, path, func() error { return wholefile.CreateBy(path, write) }))
}

// CreateFile writes a file that must not exist yet: a private key or token is never overwritten.
func CreateFile(ctx context.Context, path string, data []byte, mode fs.FileMode) error {
	return NotWritten(path, terminal.Write(ctx, path, func() error { return wholefile.Create(path, data, mode) }))
}

// NotWritten says what to do where a file cannot be.
func NotWritten(path string, err error) error {
	switch {
	case errors.Is(err, fs.ErrExist):
		return BadArgument(path+" exists already and is not overwritten", "another --out, or move the file away")
	case errors.Is(err, wholefile.ErrDirectory):
		return BadArgument(path+" is a directory, not a file", suggest.Command("--out %s", filepath.Join(path, "FILE")))
	}
	return err
}

// DecodeBase64 reads an argument in the form in which the program prints bytes.
func DecodeBase64(flag, text string) ([]byte, error) {
	data, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil {
		return nil, BadArgument(fmt.Sprintf("--%s is not standard padded base64: %v", flag, err), "")
	}
	if len(data) == 0 {
		return nil, BadArgument(fmt.Sprintf("--%s is empty", flag), "")
	}
	return data, nil
}

// MaxPEM bounds a request, a certificate or a chain that is read from a file.
const MaxPEM = 128 << 10
