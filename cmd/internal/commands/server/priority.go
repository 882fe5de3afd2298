package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/coreos/go-systemd/v22/journal"
)

// isJournal reports whether a stream leads to systemd's journal, which takes a line's priority from a prefix.
// The packaged unit logs lines without a prefix as errors: those are panics, and the reason why the program exits.
func isJournal(w io.Writer) bool {
	is, _ := journal.StderrIsJournalStream()
	return is && w == io.Writer(os.Stderr)
}

func priorityPrefix(level slog.Level) string {
	priority := journal.PriDebug
	switch {
	case level >= slog.LevelError:
		priority = journal.PriErr
	case level >= slog.LevelWarn:
		priority = journal.PriWarning
	case level >= slog.LevelInfo:
		priority = journal.PriInfo
	}
	return fmt.Sprintf("<%d>", priority)
}

// priorityWriter prefixes each line with the priority of the record that is being handled.
type priorityWriter struct {
	to    io.Writer
	mu    sync.Mutex // held while a record is handled
	level slog.Level
}

func (w *priorityWriter) Write(line []byte) (int, error) {
	_, err := w.to.Write(append([]byte(priorityPrefix(w.level)), line...))
	return len(line), err
}

// priorityHandler wraps a handler that writes to out.
type priorityHandler struct {
	slog.Handler
	out *priorityWriter
}

func (h priorityHandler) Handle(ctx context.Context, r slog.Record) error {
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	h.out.level = r.Level
	return h.Handler.Handle(ctx, r)
}

func (h priorityHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return priorityHandler{h.Handler.WithAttrs(attrs), h.out}
}

func (h priorityHandler) WithGroup(name string) slog.Handler {
	return priorityHandler{h.Handler.WithGroup(name), h.out}
}
