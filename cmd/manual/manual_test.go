package manual

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"
)

// TestPagesFitATerminal: nothing but commands is wider than the terminal, and no mark of Markdown is left.
func TestPagesFitATerminal(t *testing.T) {
	topics := map[string]bool{}
	for _, p := range Pages() {
		topics[p.Topic] = true
	}
	if len(topics) < 10 {
		t.Fatalf("there are %d pages", len(topics))
	}
	for _, p := range Topics() {
		if p.Title == "" || strings.HasPrefix(p.Title, "#") {
			t.Errorf("%s has the title %q", p.Topic, p.Title)
		}
		for _, columns := range []int{60, 80, 200} {
			text := p.Text(columns)
			if left := regexp.MustCompile(".*(\\]\\(|\\*\\*\\w|```|<!--).*").FindString(text); left != "" {
				t.Errorf("%s: a mark is left: %s", p.Topic, left)
			}
			for line := range strings.Lines(text) {
				line = strings.TrimRight(line, "\n")
				if wide := utf8.RuneCountInString(line); wide > columns && len(strings.Fields(line)) > 1 && (columns == 80 || !strings.HasPrefix(line, "    ")) {
					t.Errorf("%s at %d columns: %q", p.Topic, columns, line)
				}
			}
		}
	}
}

// TestTheProgramIsTheExample: what the page shows is compiled.
func TestTheProgramIsTheExample(t *testing.T) {
	unindented := func(path string) string {
		text, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ReplaceAll(string(text), "\t", "")
	}
	examples := unindented("transport/client/example_test.go") + unindented("transport/client/groups_example_test.go") +
		unindented("transport/client/jwt_example_test.go") + unindented("interop/programs/tink_test.go")
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(unindented("docs/guides/programs.md"), -1)
	if len(blocks) == 0 {
		t.Fatal("programs.md shows no Go")
	}
	for _, block := range blocks {
		if !strings.Contains(examples, block[1]) {
			t.Errorf("programs.md and the examples of the client differ:\n%s", block[1])
		}
	}
}

// TestCommandsAreBroken between their words, and do the same when they are copied.
func TestCommandsAreBroken(t *testing.T) {
	for line, want := range map[string]string{
		"  conclave status":                         "  conclave status",
		"  conclave status   # say":                 "  conclave status   # say",
		"  conclave status   # who is there today?": "  # who is there today?\n  conclave status",
		`  conclave key get a --field "b c d" --x`:  "  conclave key get a \\\n    --field \"b c d\" --x",
		`  echo 'no place to break this at all'`:    "  echo \\\n    'no place to break this at all'",
	} {
		if got := Command(line, 28); got != want {
			t.Errorf("%s\n%s\nwant\n%s", line, got, want)
		}
	}
}

func TestText(t *testing.T) {
	p := Page{text: "# A page\n\nWho reads **this** is\ntired: [sleep](sleep.md).\n\n1. Do this,\n   and that.\n\n   ```yaml\n   conclave status --a-very-long-flag\n   ```\n2. Or:\n\n| when | what |\n|---|---|\n| now | wait |\n"}
	want := `A page
======

Who reads this is
tired: sleep
(conclave help
sleep).

1. Do this, and
   that.

       conclave status --a-very-long-flag
2. Or:

  now: wait
`
	if got := p.Text(18); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAWideTableNamesItsColumns(t *testing.T) {
	p := Page{text: `| Keys | Memory | Disk |
|---|---|---|
| 125,000 | 286 MiB | about half a GiB or more |
| 320,000 | | 1 GiB |

| | Linux | macOS |
|---|---|---|
| Nodes | yes | no |

| when | what |
|---|---|
| now | wait |
`}
	want := `  Keys: 125,000
      Memory: 286 MiB
      Disk: about half a GiB
        or more
  Keys: 320,000
      Disk: 1 GiB

  Nodes
      Linux: yes
      macOS: no

  now: wait
`
	if got := p.Text(30); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAPartIsATopicOfItsOwn(t *testing.T) {
	const part = "## Free space\n<!-- topic: space -->\n\n[First](#stop), [then](#check).\n\n### Check\n\nx\n\n"
	p := Page{Topic: "fix", Path: "operations/fix.md", text: "# Fix\n\n" + part + "## Stop\n"}
	p.findParts()
	if len(p.Parts) != 1 || p.Parts[0].Topic != "space" || p.Parts[0].Markdown() != part || p.Markdown() != "# Fix\n\n## Stop\n" {
		t.Fatalf("%+v", p)
	}
	want := "Free space\n----------\n\nFirst (conclave help fix), then (see \"Check\").\n\nCheck\n-----\n\nx\n\n" +
		"This is a section of: conclave help fix\n"
	if got := p.Parts[0].Text(80); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	for _, part := range Topics() {
		if got := topicAt(part.Path, Anchor(part.Title)); got != part.Topic {
			t.Errorf("a link to the heading of %s leads to %s", part.Topic, got)
		}
	}
}

func TestALinkWithinAPageKeepsItsTarget(t *testing.T) {
	p := Page{Topic: "fix", text: "# Fix\n\n[Make room](#free-space), [look](#check), [halt](#stop) or [stop](#stop).\n\n" +
		"## Free space\n<!-- topic: space -->\n\nFirst [check](#check).\n\n### Check\n\n## Stop\n"}
	p.findParts()
	for _, want := range []string{
		`Make room (conclave help space), look (conclave help space), halt (see "Stop") or stop.`,
		"First check.",
	} {
		if got := p.Text(200); !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant a line\n%s", got, want)
		}
	}
}
