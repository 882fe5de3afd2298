package cli

import (
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/conclave-vault/conclave/internal/quote"
)

// Everything that a command prints for people leaves through write or through messages. Both neutralise control and bidirectional
// characters, so a command cannot forget a field.

// WriteText prints text on stdout. JSON, YAML and --field are for programs, and keep their values.
func (e *Env) WriteText(text string) error {
	if e.Structured() {
		return e.WriteExact(text)
	}
	if !e.Look().colour {
		return e.WriteExact(quote.Inert(text))
	}
	var b strings.Builder
	done := 0
	for _, at := range ownColour.FindAllStringIndex(text, -1) {
		b.WriteString(quote.Inert(text[done:at[0]]) + text[at[0]:at[1]])
		done = at[1]
	}
	return e.WriteExact(b.String() + quote.Inert(text[done:]))
}

// ownColour matches the sequences with which tables mark a state.
var ownColour = regexp.MustCompile(regexp.QuoteMeta(red) + "|" + regexp.QuoteMeta(yellow) + "|" + regexp.QuoteMeta(plainColour))

// WriteExact prints text that a program will read.
func (e *Env) WriteExact(text string) error {
	if e.showsMeter() && !isRegularFile(e.Deps.Stdout) { // a pipe may end on the terminal too
		e.eraseMeter()
	}
	if _, err := io.WriteString(e.Deps.Stdout, text); err != nil {
		return fmt.Errorf("writing to stdout: %w", err)
	}
	return nil
}

// messages is stderr as commands get it. Each write must consist of whole characters.
type messages struct{ to io.Writer }

func (m messages) Write(text []byte) (int, error) {
	if _, err := io.WriteString(m.to, quote.Inert(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// Unfiltered returns the stream behind a command's stderr: for a log that programs parse, or to find out whether it is a terminal.
// Any other writer is returned as it is.
func Unfiltered(w io.Writer) io.Writer {
	if m, ok := w.(messages); ok {
		return m.to
	}
	return w
}
