package feed_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/seed/powercut"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/files"
)

func TestAPowerCutKeepsDeliveredLines(t *testing.T) {
	random := seed.Rand(t)
	var synced []byte
	s := &files.Sink{
		Path: filepath.Join(t.TempDir(), "f"), MaxBytes: 1 << 20, Keep: 2,
		Line: func(b []byte, r feed.Record) ([]byte, error) { return append(b, r.Reason...), nil },
		Sync: func(f *os.File) error {
			synced, _ = os.ReadFile(f.Name()) // a directory has no content
			return nil
		},
	}
	lines := func(n int) string { return strings.Repeat(batch(1)[0].Reason+"\n", n) }
	delivered := 1 + random.IntN(10)
	must(t, s.Deliver(t.Context(), batch(delivered)))
	durable := len(synced)
	must(t, s.Deliver(t.Context(), batch(5)))
	for _, image := range powercut.PossibleContents(random, synced, durable) {
		must(t, os.WriteFile(s.Path, image, 0o600))
		must(t, s.Deliver(t.Context(), batch(5))) // the feed repeats what had no receipt
		rest, kept := strings.CutPrefix(string(synced), lines(delivered))
		if !kept || !strings.HasSuffix("\n"+rest, "\n"+lines(5)) {
			t.Fatalf("after %d lines and a cut, the file has %q", delivered, synced)
		}
	}
}
