package quote_test

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/quote"
)

func TestInertKeepsTextAndLayout(t *testing.T) {
	for text, want := range map[string]string{
		"a\tb\nc\u00a0運用 שלום می\u200cرود": "a\tb\nc\u00a0運用 שלום می\u200cرود",
		"\x1b[2J\r\x00\x7f\u009b\x9b":      "\ufffd[2J\ufffd\ufffd\ufffd\ufffd\ufffd",
		"\u202e\u2066\u200f\u061c\u2028":   "\ufffd\ufffd\ufffd\ufffd\ufffd",
	} {
		if got := quote.Inert(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
