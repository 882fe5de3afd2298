package server

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
)

// TestNobodyReadsTheLog: the node goes on, and whoever reads again learns how much he missed.
func TestNobodyReadsTheLog(t *testing.T) {
	reader, pipe := io.Pipe()
	defer reader.Close()
	out := newLogWriter(pipe, newLogger(config.Log{Format: "text"}, pipe))
	log := newLogger(config.Log{Format: "text"}, out)
	for range maxLogLines + 11 { // one of them may be being written
		log.Info("busy")
	}
	lines, busy := bufio.NewScanner(reader), 0
	for lines.Scan() && !strings.Contains(lines.Text(), "lines were left out") {
		busy++
	}
	if busy == 0 || !strings.HasSuffix(lines.Text(), "lines=10") && !strings.HasSuffix(lines.Text(), "lines=11") {
		t.Errorf("after %d lines: %q", busy, lines.Text())
	}
	go func() { _, _ = io.Copy(io.Discard, reader) }()
	log.Info("last")
	out.flush()
	if len(out.lines) != 0 {
		t.Error("the last lines wait")
	}
}
