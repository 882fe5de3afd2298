package sheet

import (
	"strings"
	"testing"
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
