package cli

import (
	"io"
	"os"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

var errBinary = BadArgument("the output is binary, and would garble the terminal", "--out FILE, or a pipe")

// textOnTerminals makes write fail where it would send anything but text to a terminal.
func textOnTerminals(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		if !IsTerminal(w) {
			return write(w)
		}
		t := &TextWriter{To: w}
		if err := write(t); err != nil || len(t.begun) == 0 {
			return err
		}
		return errBinary
	}
}

type TextWriter struct {
	To    io.Writer
	begun []byte // a character whose end comes with the next write
}

// Write implements io.Writer.
func (t *TextWriter) Write(b []byte) (int, error) {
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
	_, err := t.To.Write(all[:end])
	return len(b), err
}
