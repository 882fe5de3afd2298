package commands_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands"
	"github.com/conclave-vault/conclave/internal/datakey"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// TestUsageVerify: a whole log, what was moved away, a cut end, and the record that was changed.
func TestUsageVerify(t *testing.T) {
	data := t.TempDir()
	dir := filepath.Join(data, "usage")
	start := func() {
		t.Helper()
		l, err := usage.Open(usage.Config{Dir: dir, Key: datakey.New([datakey.Size]byte{}), Node: "n1", Boot: "b", Now: time.Now, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 1})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.Append(context.Background(), &usage.Entry{Time: time.Now(), KeyID: "the-key", Outcome: usage.Done}); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(context.Background())
		end()
		if err := l.Run(ctx); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
	}
	for range 3 { // each start begins a segment
		start()
	}
	verify := func(code int, want ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		got := cli.Run(context.Background(), cli.Deps{
			Commands: commands.With(nil),
			Stdin:    strings.NewReader(""), Stdout: &out, Stderr: &errs, Getenv: func(string) string { return "" },
		},
			[]string{"usage", "verify", "--data-dir", data, "-o", "json"})
		for _, text := range want {
			if got != code || !strings.Contains(out.String()+errs.String(), text) {
				t.Errorf("exit %d, %s%s; want %d, %s", got, out.String(), errs.String(), code, text)
			}
		}
	}
	segments, err := filepath.Glob(filepath.Join(dir, "*.seg"))
	if err != nil || len(segments) != 3 {
		t.Fatalf("%q, %v", segments, err)
	}
	verify(0, `"uses":3,"starts":3`, `"note":""`)
	right := data
	data = t.TempDir()
	verify(1, "conclave: usage verify: no usage log there: ", "--data-dir is data_dir of the node's configuration")
	archive := func(path string, cut int) {
		t.Helper()
		b, err := os.ReadFile(path)
		b = b[:len(b)-cut]
		sum := sha256.Sum256(b)
		stem, suffix, _ := strings.Cut(filepath.Base(path), ".")
		if err := errors.Join(err, os.WriteFile(filepath.Join(data, fmt.Sprintf("%s.%x.%s", stem, sum[:16], suffix)), b, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	archive(segments[0], 0)
	verify(1, "has no log-key.*.sealed", `"uses":1`)
	deposit := filepath.Join(t.TempDir(), "log-key.sealed")
	if err := os.WriteFile(deposit, []byte("sealed"), 0o600); err != nil {
		t.Fatal(err)
	}
	archive(deposit, 0)
	verify(0, `"uses":1`)
	archive(segments[1], 1) // under the name that fits what is left
	verify(1, "ends inside record 7")
	data = right
	content, err := os.ReadFile(segments[1])
	if err != nil {
		t.Fatal(err)
	}
	changed := bytes.Clone(content)
	changed[len(changed)-150] ^= 1 // in the use, which only the record of the stop follows
	if err := os.WriteFile(segments[1], changed, 0o600); err != nil {
		t.Fatal(err)
	}
	verify(1, "usage verify: usage log: record 6, in "+segments[1]+": it was changed, or one before it was")
	if err := os.WriteFile(segments[1], content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Remove(segments[0]), os.Truncate(segments[2], 100)); err != nil {
		t.Fatal(err)
	}
	verify(0, `"first":4`, "earlier files were moved away; the end is cut inside a record")
	start()
	verify(0, "crashes, kills and power cuts: 1; uses of the last half second before each may be missing", `"missing_uncounted":false`)
	// Killed when its disk was full: the end in good order is not there, and the mark is.
	if segments, err = filepath.Glob(filepath.Join(dir, "*.seg")); err != nil {
		t.Fatal(err)
	}
	end := segments[len(segments)-1]
	info, err := os.Stat(end)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Truncate(end, info.Size()-1), os.WriteFile(filepath.Join(dir, "stopped"), []byte("2026-01-02T03:04:05.000000000Z\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	verify(0, "the log has stopped, because it or its disk is full: uses since 2026-01-02T03:04:05Z are not recorded", `"missing_uncounted":true`)
	start()
	verify(0, "all uses from 2026-01-02T03:04:05Z until the node was killed were not recorded", `"missing_uncounted":true`)
}
