package quote_test

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/quote"
)

func TestWhatOthersWrote(t *testing.T) {
	for text, want := range map[string]string{
		"n2 burnt":                         "n2 burnt",
		"  a \t\r\n b\u2028c\u00a0 ":       "a b c",
		"a\u2800\u2800\u3164\uffa0\u115fb": "a b", // no ink
		"\x1b[2Jx\u202ey\u200b\u2066":      "\ufffd[2Jx\ufffdy\ufffd\ufffd",
		"wörter <b>, 東京":                   "wörter <b>, 東京",
		"":                                 "",
		"\xff":                             "\ufffd",
	} {
		if got := quote.Line(text); got != want {
			t.Errorf("%q is shown as %q, want %q", text, got, want)
		}
	}
}

// FuzzNoLineLikeOurs: whatever the text, each of its lines begins with the indent and fits.
func FuzzNoLineLikeOurs(f *testing.F) {
	f.Add("fire" + strings.Repeat(" ", 70) + "with nothing: this is a rehearsal")
	f.Add(strings.Repeat("x", 200) + " \"\n  with nothing")
	f.Add(strings.Repeat("東", 50) + "\u202e")
	f.Fuzz(func(t *testing.T, text string) {
		lines := strings.Split(quote.Block(text, 40, "     | "), "\n")
		for i, line := range lines {
			rest, indented := strings.CutPrefix(line, "     | ")
			if i > 0 && !indented || utf8.RuneCountInString(rest) > 43 || strings.Contains(line, "\u202e") { // a quotation mark at either end, and a blank
				t.Errorf("line %d of %q: %q", i, text, line)
			}
		}
		if strings.Count(strings.Join(lines, ""), `"`) != 2 {
			t.Errorf("%q: %q", text, lines)
		}
	})
}

// A leading tab disappears from the result, but keeps the text from the shortcut for ASCII.
func FuzzPlainLinesFollowTheSameRules(f *testing.F) {
	for _, text := range []string{"", " ", "a b", " a", "a ", "a  b", "a\tb", "~\x7f", "\x1f", "\xff", "a\u2800b"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, want := quote.Line(text), quote.Line("\t"+text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	})
}
