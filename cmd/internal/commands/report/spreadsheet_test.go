package report_test

import (
	"regexp"
	"strings"
	"testing"
)

func TestANameStaysTextInASpreadsheetOnRequest(t *testing.T) {
	w := newWorld(t, "bob", "n1")
	w.do("", "key create 1e5 --algorithm ed25519 --purpose =1+1 --label users=bob")
	start := regexp.MustCompile(`since \d\S*Z`) // of the report's period, which moves between two runs
	for _, report := range []string{"inventory", "migration", "access"} {
		command := "report " + report + " --prefix 1e5 --csv"
		plain := start.ReplaceAllString(w.do("", command), "since")
		w.says([]string{plain}, "\n1e5,")
		want := strings.ReplaceAll(plain, "\n1e5,", "\n'1e5,") // numbers, dates and truth values stay as they are
		if got := start.ReplaceAllString(w.do("", command+" --mark-text"), "since"); got != want {
			t.Errorf("%s: got\n%swant\n%s", report, got, want)
		}
	}
	w.says([]string{w.do("", "report inventory --csv --mark-text")}, ",'=1+1,")

	w.do("", "key suspend 1e5 --reason 007") // the log marks this without the flag, and must not mark it twice
	w.says([]string{w.do("", "log list --csv --mark-text")}, ",1,active,suspended,'007,")

	_, stderr, _ := w.try("", "report inventory --mark-text")
	w.says([]string{stderr}, "needs --csv")
}
