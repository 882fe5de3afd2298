package cli

import (
	"bytes"
	"context"
	"os"
	"time"

	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// Every calls refresh now, and again after each pause, until ctx ends.
func Every(ctx context.Context, pause time.Duration, refresh func()) {
	for {
		refresh()
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

// Republish replaces a public file atomically, unless it has that content already, and reports whether it did.
func (e *Env) Republish(path string, content []byte) (bool, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() { // a device or a pipe must be neither read nor replaced
		return true, e.WriteOutput(path, content)
	}
	if had, err := textfile.Read(path, len(content)); err == nil && bytes.Equal(had, content) {
		return false, nil
	}
	if err := wholefile.Publish(path, content); err != nil {
		return false, NotWritten(path, err)
	}
	return true, nil
}
