package usage

import (
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/datakey"
)

// BenchmarkSummary measures what the summary costs for each use when 100,000 keys take turns, so that no two uses
// share a cell. Run it with -benchtime 500000x, which includes many saves.
func BenchmarkSummary(b *testing.B) {
	l, err := Open(Config{
		Dir: b.TempDir(), Key: datakey.New([datakey.Size]byte{7}), Node: "n1", Boot: "b",
		Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	})
	if err != nil {
		b.Fatal(err)
	}
	ids := make([]string, 100_000)
	for i := range ids {
		ids[i] = fmt.Sprintf("key_%026d", i)
	}
	e := Entry{Time: l.Now(), Version: 1, Action: "key.encrypt", Principal: "app", Address: "192.0.2.1:7"}
	use := func(i int) {
		e.KeyID = ids[i%len(ids)]
		l.CountPublic(e)
		if i%1000 == 999 {
			if err := l.index.advance(b.Context(), 0, false); err != nil {
				b.Fatal(err)
			}
		}
	}
	for i := range ids {
		use(i)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		use(i)
	}
	if err := l.Close(); err != nil {
		b.Fatal(err)
	}
}
