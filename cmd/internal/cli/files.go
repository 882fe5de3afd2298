package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/cmd/internal/terminal"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fileArg lets a command of one key take its input as a second argument, in place of --in.
func fileArg(c *cobra.Command, in *string) {
	inFlag(c, in)
	c.Use += " [FILE]"
	c.Args = cobra.MatchAll(cobra.RangeArgs(1, 2), func(c *cobra.Command, args []string) error {
		switch {
		case len(args) == 1:
			return nil
		case c.Flags().Changed("in"):
			return errors.New("the input is named twice: give FILE or --in")
		}
		return c.Flags().Set("in", args[1])
	})
	names := c.ValidArgsFunction
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 1 {
			return nil, cobra.ShellCompDirectiveDefault
		}
		return names(c, args, typed)
	}
}

func encryptCommand(e *Env) *cobra.Command {
	var key client.FileKey
	var envelope bool
	c := cipherCommand(e, "encrypt", "Encrypt a message or a file of any size", "ciphertext", &key,
		func(c *client.Client, ctx context.Context, dst io.Writer, src io.Reader, key client.FileKey) (*vaultpb.EncryptReply, error) {
			if envelope {
				return c.EncryptFile(ctx, dst, src, key)
			}
			head, err := io.ReadAll(io.LimitReader(src, maxMessage+1))
			defer clear(head)
			if err != nil {
				return nil, err
			}
			if len(head) > maxMessage {
				return c.EncryptFile(ctx, dst, io.MultiReader(bytes.NewReader(head), src), key)
			}
			reply, err := c.Encrypt(ctx, &vaultpb.EncryptRequest{Name: key.Name, Plaintext: head, Context: key.Context, Version: key.Version})
			if err == nil {
				_, err = dst.Write(reply.GetCiphertext())
			}
			return reply, err
		})
	c.Long = c.Short + `.

A node encrypts up to 1 MiB itself. A larger input is encrypted on this machine, with a data key from the cluster: see conclave help files.

A key for rsa-2048-oaep, rsa-3072-oaep or rsa-4096-oaep encrypts only up to 190, 318 or 446 bytes: enough for another key.`
	c.Flags().BoolVar(&envelope, "envelope", false, "encrypt on this machine with a data key, however small the input is")
	versionFlag(e, c, &key.Version, anyActive)
	return c
}

func decryptCommand(e *Env) *cobra.Command {
	var key client.FileKey
	c := cipherCommand(e, "decrypt", "Decrypt; exit code 9 if the ciphertext or the context was changed", "plaintext", &key, (*client.Client).DecryptFile)
	c.Long = `Decrypt what encrypt made, or, with an RSA key, what any program made with its public half. Exit code 9: the ciphertext was changed, or the context is another one.

The file of --out appears only if the whole input verifies. A pipe gets each part as soon as that part verifies, so check the exit code.`
	reasonFlag(c, &key.Reason)
	versionFlag(e, c, &key.Version, "of an rsa-*-oaep key; 0: whichever of the newest 8 opens it. Other ciphertexts name theirs")
	return c
}

func rewrapCommand(e *Env) *cobra.Command {
	var key client.FileKey
	c := cipherCommand(e, "rewrap", "Re-encrypt a ciphertext under the primary version of its key", "ciphertext", &key, (*client.Client).RewrapFile)
	c.Long = `Re-encrypt a ciphertext of an AES-GCM key under the primary version. The plaintext does not leave the node.

Of a large file only the data key is re-encrypted; the rest is copied and not checked. --out may name the input.`
	reasonFlag(c, &key.Reason)
	return c
}

// cipherCommand streams its input through crypt: to a file, to stdout, or into the named field of the printed object.
func cipherCommand[R proto.Message](e *Env, use, short, field string, key *client.FileKey, crypt func(*client.Client, context.Context, io.Writer, io.Reader, client.FileKey) (R, error)) *cobra.Command {
	var in, out string
	var pairs []string
	c := keyArg(e, use, short, func(cmd *cobra.Command, c *client.Client, name string) (err error) {
		key.Name = name
		if key.Context, err = contextOf(pairs); err != nil {
			return err
		}
		ctx := cmd.Context()
		if out != standardStream && !signal.Ignored(syscall.SIGHUP) { // a lost terminal must not leave half a plaintext behind
			var stop func()
			ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
			defer stop()
		}
		src, err := openInput(ctx, e, in)
		if err != nil {
			return err
		}
		defer src.close()
		if out == standardStream && oneFile(e, in, out) {
			return badArgument("the output goes to the file that is read, and would be read again without end", "--out FILE")
		}
		if out == standardStream && isTerminal(e.deps.Stdout) {
			src.progress.end()
		}
		var reply R
		var dst counter
		run := func(w io.Writer) (err error) {
			defer src.progress.end()
			dst.to = w
			if reply, err = crypt(c, ctx, &dst, src, *key); err != nil {
				return cipherError{interrupted(err)}
			}
			if draft, ok := w.(*os.File); ok && use == "rewrap" && out != standardStream && sameFile(in, out) {
				return ownedAs(draft.Name(), in)
			}
			return nil
		}
		var held fieldBuffer
		if out == standardStream && e.structured() {
			err = run(&held)
			defer clear(held)
		} else {
			err = e.stream(out, run)
		}
		if own, is := errors.AsType[cipherError](err); is {
			return own.error
		} else if err != nil {
			return err
		}
		o := message(reply.ProtoReflect())
		switch {
		case out != standardStream:
			return written(e, o.without(field), dst.n, out)
		case e.structured():
			return e.Print(o.set(field, base64.StdEncoding.EncodeToString(held)))
		}
		return nil
	})
	fileArg(c, &in)
	outFlag(c, &out)
	contextFlag(c, &pairs)
	return c
}

// cipherError is reported as it is: a refusal by the cluster is no error of "writing FILE".
type cipherError struct{ error }

// interrupted keeps Ctrl-C from looking like a cluster that does not answer.
func interrupted(err error) error {
	if errors.Is(err, context.Canceled) {
		return terminal.ErrInterrupted
	}
	return err
}

type counter struct {
	to io.Writer
	n  int64
}

// Write implements io.Writer.
func (c *counter) Write(b []byte) (int, error) {
	n, err := c.to.Write(b)
	c.n += int64(n)
	return n, err
}

// fieldBuffer holds a result that is printed inside an object.
type fieldBuffer []byte

// Write implements io.Writer.
func (f *fieldBuffer) Write(b []byte) (int, error) {
	if len(*f)+len(b) > maxCiphertext {
		return 0, badArgument("the result is larger than 1 MiB, which is too much for JSON or YAML", "--out FILE")
	}
	*f = append(*f, b...)
	return len(b), nil
}

// input is a file or stdin of any size. It shows how much was read, and a read that waits ends with the context.
type input struct {
	ctx      context.Context
	src      io.Reader
	opened   *os.File  // nil for stdin
	regular  bool      // a read never waits for another program
	began    time.Time // zero once the end was seen
	progress *meter
}

func openInput(ctx context.Context, e *Env, path string) (*input, error) {
	in := &input{ctx: ctx, src: e.deps.Stdin, began: time.Now()}
	if path != standardStream {
		f, err := terminal.Await(ctx, func() (*os.File, error) { return os.Open(path) }) // a named pipe waits for its writer
		if _, is := errors.AsType[*os.PathError](err); is {
			err = badArgument(err.Error(), "")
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
	in.progress = newMeter(e, size, 1<<20, "MiB")
	if isTerminal(in.src) { // somebody types there
		in.progress.end()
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
	in.progress.add(int64(n))
	if err == io.EOF {
		in.progress.end()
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

func (in *input) close() {
	in.progress.end()
	if in.opened != nil {
		_ = in.opened.Close() // it was only read
	}
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// meter is one line on a terminal that says how far a long job is. Short jobs and scripts see nothing.
type meter struct {
	mu                 sync.Mutex
	to                 io.Writer // nil: nobody looks, or it has ended
	done, total, scale int64     // total is 0 if nobody knows it; scale of them are one unit
	unit               string
	began, drawn       time.Time
}

const (
	redrawEvery = 200 * time.Millisecond
	eraseLine   = "\r\x1b[K"
)

func newMeter(e *Env, total, scale int64, unit string) *meter {
	p := &meter{total: total, scale: scale, unit: unit, began: time.Now()}
	if isTerminal(e.deps.Stderr) && e.deps.Getenv("TERM") != "dumb" {
		p.to = e.deps.Stderr
	}
	return p
}

func (p *meter) add(n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done += n; p.to == nil || p.done == 0 || time.Since(cmp.Or(p.drawn, p.began)) < redrawEvery {
		return
	}
	p.drawn = time.Now()
	rate := float64(p.done) / p.drawn.Sub(p.began).Seconds()
	line := fmt.Sprintf("%d %s", p.done/p.scale, p.unit)
	if p.total >= p.done {
		left := time.Duration(float64(p.total-p.done)/rate) * time.Second
		line = fmt.Sprintf("%d of %d %s (%d%%), %s left", p.done/p.scale, p.total/p.scale, p.unit, 100*p.done/p.total, left)
	}
	_, _ = fmt.Fprintf(p.to, "%s%s, %.0f a second ", eraseLine, line, rate/float64(p.scale)) // stderr is where an error would go
}

func (p *meter) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.erase()
	p.to = nil
}

// erase needs the lock.
func (p *meter) erase() {
	if p.to != nil && !p.drawn.IsZero() {
		_, _ = io.WriteString(p.to, eraseLine)
	}
}

var errBinary = badArgument("the output is binary, and would garble the terminal", "--out FILE, or a pipe")

// textOnTerminals makes write fail where it would send anything but text to a terminal.
func textOnTerminals(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		if !isTerminal(w) {
			return write(w)
		}
		t := &textWriter{to: w}
		if err := write(t); err != nil || len(t.begun) == 0 {
			return err
		}
		return errBinary
	}
}

type textWriter struct {
	to    io.Writer
	begun []byte // a character whose end comes with the next write
}

// Write implements io.Writer.
func (t *textWriter) Write(b []byte) (int, error) {
	all, end := slices.Concat(t.begun, b), 0
	defer clear(all)
	for utf8.FullRune(all[end:]) {
		r, size := utf8.DecodeRune(all[end:])
		if r == utf8.RuneError && size == 1 || unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) {
			return 0, errBinary
		}
		end += size
	}
	t.begun = slices.Clone(all[end:])
	_, err := t.to.Write(all[:end])
	return len(b), err
}
