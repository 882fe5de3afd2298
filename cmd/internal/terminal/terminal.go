// Package terminal asks the person at the terminal, and waits for input so that the waiting can be ended.
package terminal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/kind"
)

// maxAnswer bounds what is read as an answer; the longest is a join token, which grows with the number of nodes.
const maxAnswer = 16 << 10

// ErrInterrupted: the user pressed Ctrl-C or Ctrl-D instead of giving what was waited for, or the program was told to end.
var ErrInterrupted = errors.New("interrupted")

var errNoInput = kind.New(kind.Deadline, "--timeout expired while waiting", nil)

// Await returns what wait returns, or an error as soon as ctx ends. Nothing cancels the read of a terminal or a pipe: it is left to
// itself, and ends with the program.
func Await[T any](ctx context.Context, wait func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := wait()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var none T
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return none, errNoInput
		}
		return none, ErrInterrupted
	}
}

// Write runs a write to path. A pipe or device may take nothing for ever, and then the write ends with ctx, as Await's wait does. A file is
// always written to its end, so that no draft stays.
func Write(ctx context.Context, path string, write func() error) error {
	if info, err := os.Stat(path); err != nil || wholefile.IsFile(info) {
		return write()
	}
	_, err := Await(ctx, func() (struct{}, error) { return struct{}{}, write() })
	if errors.Is(err, ErrInterrupted) || errors.Is(err, errNoInput) {
		return fmt.Errorf("no process is reading %s: %w", path, err)
	}
	return err
}

// device is the user's terminal. On Unix its keyboard and its screen are one file.
type device struct{ in, out *os.File }

func (d *device) Read(b []byte) (int, error)  { return d.in.Read(b) }
func (d *device) Write(b []byte) (int, error) { return d.out.Write(b) }

// open opens the terminal even if stdin and stderr are redirected.
func open(question string) (*device, error) {
	tty, err := openDevice()
	if err != nil {
		return nil, kind.New(kind.InvalidArgument, "there is no terminal to ask on: "+question,
			map[string]string{kind.MetaTry: "run it at a terminal; for a secret, you can give a file or a file descriptor instead (see --help)"})
	}
	return tty, nil
}

// Secret asks without echo. Without a terminal it is refused: a secret is never read from a pipe by accident. The caller wipes the
// answer, and has taken out of the question what could steer the terminal.
//
// The terminal is put into raw mode, so that Ctrl-C comes as a character, wherever the program's signals go.
func Secret(ctx context.Context, question string) ([]byte, error) {
	tty, err := open(question)
	if err != nil {
		return nil, err
	}
	defer tty.close()
	before, err := term.MakeRaw(int(tty.in.Fd()))
	if err != nil {
		return nil, fmt.Errorf("preparing the terminal: %w", err)
	}
	// Ceremonies ask one question after the other, and compute between them. What was typed before this one stood there answers nothing that the person has read.
	tty.discardInput()
	_, err = fmt.Fprintf(tty, "%s: ", strings.ReplaceAll(quote.Inert(question), "\n", "\r\n"))
	var answer []byte
	if err == nil {
		answer, err = Await(ctx, func() ([]byte, error) { return readHidden(tty) })
	}
	_, _ = io.WriteString(tty, "\r\n") // nothing depends on the line break
	if err = errors.Join(err, term.Restore(int(tty.in.Fd()), before)); err != nil {
		clear(answer)
		return nil, fmt.Errorf("reading the answer: %w", err)
	}
	return answer, nil
}

// Quiet keeps off the screen what is typed while nobody asks, until end is called, which forgets it. Between a ceremony's questions the program computes, and people type
// again what they think was lost: it would stand there in clear, and the shell would run it afterwards.
func Quiet() (end func()) {
	tty, err := open("")
	if err != nil {
		return func() {}
	}
	restore, err := tty.setEcho(false)
	if err != nil {
		tty.close()
		return func() {}
	}
	return func() {
		tty.discardInput()
		_ = restore() // nothing else could be done
		tty.close()
	}
}

// Ask asks for a line that may be seen: one question at the beginning of a command. Programs that drive a terminal may have typed the answer already.
func Ask(ctx context.Context, question string) (string, error) {
	tty, err := open(question)
	if err != nil {
		return "", err
	}
	defer tty.close()
	if _, err := io.WriteString(tty, question); err != nil {
		return "", fmt.Errorf("asking: %w", err)
	}
	line, err := Await(ctx, func() (string, error) { return bufio.NewReader(io.LimitReader(tty, maxAnswer)).ReadString('\n') })
	if errors.Is(err, io.EOF) { // Ctrl-D
		err = ErrInterrupted
	}
	if err != nil {
		return "", fmt.Errorf("reading the answer: %w", err)
	}
	return strings.TrimSpace(line), nil
}

// Line is Ask for a ceremony: what was typed before the question is no answer, and the answer is seen also while the terminal is Quiet.
func Line(ctx context.Context, question string) (string, error) {
	tty, err := open(question)
	if err != nil {
		return "", err
	}
	defer tty.close()
	restore, err := tty.setEcho(true)
	if err != nil {
		return "", fmt.Errorf("preparing the terminal: %w", err)
	}
	tty.discardInput()
	line, err := Ask(ctx, question)
	if err != nil {
		_, _ = io.WriteString(tty, "\n") // nobody has pressed Enter
	}
	return line, errors.Join(err, restore())
}

// Clear empties the screen, and what can be scrolled back where the terminal allows it.
func Clear() {
	if tty, err := open(""); err == nil {
		_, _ = io.WriteString(tty, "\x1b[H\x1b[2J\x1b[3J") // nothing else could be done
		tty.close()
	}
}

// readHidden reads a line character by character, as a terminal in raw mode gives it, into memory that is never copied.
func readHidden(r io.Reader) ([]byte, error) {
	answer := make([]byte, 0, maxAnswer)
	var key [1]byte
	for {
		if _, err := io.ReadFull(r, key[:]); err != nil {
			clear(answer)
			return nil, err
		}
		switch k := key[0]; {
		case k == '\r' || k == '\n':
			return answer, nil
		case k == 3 || k == 4: // Ctrl-C, Ctrl-D
			clear(answer)
			return nil, ErrInterrupted
		case k == 8 || k == 127: // backspace, delete
			_, size := utf8.DecodeLastRune(answer)
			clear(answer[len(answer)-size:])
			answer = answer[:len(answer)-size]
		case k == 21: // Ctrl-U starts again
			clear(answer)
			answer = answer[:0]
		case k < ' ':
		case len(answer) == maxAnswer:
			clear(answer)
			return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("more than %d bytes", maxAnswer), nil)
		default:
			answer = append(answer, k)
		}
	}
}
