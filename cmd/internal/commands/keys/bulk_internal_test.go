package keys

import (
	"bytes"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/keybatch"
	"github.com/conclave-vault/conclave/transport/kind"
)

func FuzzResultsNeverPanic(f *testing.F) {
	f.Add([]byte(`{"action":"rotate","keys":[{"name":"a"}]}` + "\n" + `{"name":"a","result":"done"}`))
	f.Fuzz(func(_ *testing.T, text []byte) { _, _ = parseJournal(bytes.NewReader(text)) })
}

func TestABatchStopsWhenEveryKeyWouldFail(t *testing.T) {
	for k, want := range map[kind.Kind]int{kind.Sealed: 1, kind.Unavailable: 1, kind.KeyState: 5} {
		b, calls := keybatch.Batch{Parallel: 1}, 0
		if err := b.Each(t.Context(), 5, func(int) error { calls++; return kind.New(k, "no", nil) }); kind.Of(err) != k || calls != want {
			t.Errorf("%s: %d calls, %v", k, calls, err)
		}
	}
}

func TestATerminalGetsTextOnly(t *testing.T) {
	for text, want := range map[string]string{"grüße €\r\n": "grüße €\r\n", "a\x1b[2J": "a", "a\u009b2J": "a", "a\xffb": "a"} {
		var shown bytes.Buffer
		w := cli.TextWriter{To: &shown}
		var err error
		for i := 0; i < len(text) && err == nil; i++ {
			_, err = w.Write([]byte{text[i]})
		}
		if shown.String() != want || (err == nil) != (text == want) {
			t.Errorf("%q shows as %q, %v", text, &shown, err)
		}
	}
}
