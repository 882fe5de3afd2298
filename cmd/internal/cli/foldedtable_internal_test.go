package cli

import (
	"strings"
	"testing"
	"unicode/utf8"
)

// reportAt prints pages of a report on a terminal of that width, or into a pipe for 0.
func reportAt(t *testing.T, width int, pages ...[]Object) string {
	t.Helper()
	var out strings.Builder
	e := &Env{Deps: Deps{Stdout: &out}, looks: &Look{width: width}}
	l := &Listing{env: e, of: Layout{Brief: ColumnsOf("name", "kind", "used_by", "why")}}
	for _, page := range pages {
		if err := l.add(page); err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

func reportRow(name, usedBy, why string) Object {
	return Object{{"name", name}, {"kind", "key"}, {"used_by", usedBy}, {"why", why}}
}

func TestAReportFoldsWhatATerminalWouldCut(t *testing.T) {
	page := []Object{reportRow("a", "till,shop", "weekly drill"), reportRow("b", "", "")}
	const whole = "NAME  KIND  USED BY    WHY\na     key   till,shop  weekly drill\nb     key   -          -\n"
	for width, want := range map[int]string{
		0:  whole,
		35: whole,
		34: "NAME  KIND  USED BY\na     key   till,shop\n    why: weekly drill\nb     key   -\n",
		20: "NAME  KIND\na     key\n    used by: till,\n      shop\n    why: weekly\n      drill\nb     key\n",
	} {
		if got := reportAt(t, width, page); got != want {
			t.Errorf("%d columns:\n%swant\n%s", width, got, want)
		}
	}
}

func TestAReportRepeatsItsHeaderWhenAPageFoldsMore(t *testing.T) {
	short := []Object{reportRow("a", "till", "x")}
	got := reportAt(t, 26, short, short, []Object{reportRow("payments/cards", "till", "x")})
	const want = "NAME  KIND  USED BY  WHY\na     key   till     x\na     key   till     x\n" +
		"NAME            KIND\npayments/cards  key\n    used by: till  why: x\n"
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestAReportLosesNothingAtAnyWidth(t *testing.T) {
	row := reportRow("payments/cards", strings.Repeat("é", 50), strings.Repeat("z, zz ", 10))
	for width := 1; width < 140; width++ {
		got := reportAt(t, width, []Object{row})
		if !strings.Contains(got, "payments/cards") || strings.Count(got, "é") != 50 || strings.Count(got, "z") != 30 {
			t.Fatalf("%d columns:\n%s", width, got)
		}
		for line := range strings.SplitSeq(got, "\n") {
			if utf8.RuneCountInString(line) > max(width, len("payments/cards")) {
				t.Fatalf("%d columns: %q", width, line)
			}
		}
	}
}

func TestANarrowTerminalKeepsTheLastCell(t *testing.T) {
	layout := Layout{Brief: ColumnsOf("actor", "change"), KeepLast: true}
	row := Object{{Name: "actor", Value: "administrator/ada"}, {Name: "change", Value: "kim granted key.sign on payments"}}
	for width, want := range map[int]string{
		0:  "administrator/ada  kim granted key.sign on payments\n",
		43: "administrator/ada  kim granted key.sign on…\n",
		28: "administrator/ada\n    kim granted key.sign on…\n",
	} {
		if got := (Look{width: width}).Table(layout).Add([]Object{row}); got != "ACTOR              CHANGE\n"+want {
			t.Errorf("with %d columns:\n%s", width, got)
		}
	}
}
