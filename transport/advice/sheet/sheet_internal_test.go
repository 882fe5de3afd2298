package sheet

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func FuzzNoCellIsAFormula(f *testing.F) {
	for _, text := range []string{"=1+1", " +1", "\t-1", "@SUM(A1)", "a;=1", `a;"=1`, "a\r\n=1", ";;=;=", "plain"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		cell := inert(text)
		for part := range strings.SplitSeq(cell, ";") {
			if strings.IndexAny(strings.TrimLeft(part, ` "`), "=+-@") == 0 || strings.ContainsAny(part, "\t\r\n") {
				t.Fatalf("%q became %q", text, cell)
			}
		}
	})
}

func TestTextThatLooksLikeAValueIsMarked(t *testing.T) {
	for mark, names := range map[string][]string{
		"'": {"007", "1e5", "1E-5", "1.10", "2026/01", "1-2", "mar-1", "SEPT2", "3 pm", "12:30", "50%", "$5", "(5)", "-5", "True"},
		"":  {"", "k1", "e5", "may", "market-1", "2026/cards", "3des", "true story"},
	} {
		for _, name := range names {
			var file strings.Builder
			err := NewWriter(Keys).Write(&file, []*vaultpb.Key{{Name: name, PrimaryVersion: 7}})
			if got := file.String(); err != nil || !strings.Contains(got, "\n"+mark+name+",") || !strings.Contains(got, ",7,") {
				t.Errorf("%q: %v\n%s", name, err, got)
			}
		}
	}
}
