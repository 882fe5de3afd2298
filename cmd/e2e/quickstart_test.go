package e2e_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestQuickStart runs the page in a shell that starts without credentials, and checks the exit codes and output that it promises.
// It then runs the README's examples, which must print the lines that they show, in that order.
func TestQuickStart(t *testing.T) {
	if testing.Short() {
		t.Skip("it starts a cluster of its own")
	}
	t.Parallel()
	const defaultDir = "~/.local/state/conclave/dev"
	c := dev(t)
	script := manualtest.Open(t, "quick-start.md", defaultDir, c.dir).Script()
	refused := regexp.MustCompile(`(?m)^(.*)# fails with exit code (\d+)$`)
	script = refused.ReplaceAllString(script, `code=0; ${1} || code=$$?; test $$code = ${2}`)
	reader := caller{env: map[string]string{}, dir: t.TempDir()}
	reader.bash(t, "{\n"+script+"\n} >output\ngrep -x 'Verified OK' output\ngrep -x hello output")

	readme, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	commands, shown := consoleExamples(string(readme))
	if len(shown) == 0 {
		t.Fatal("the README has no example with output")
	}
	reader.bash(t, "{\n"+strings.ReplaceAll(commands, defaultDir, c.dir)+"} 2>&1 | tee output")
	output, err := os.ReadFile(filepath.Join(reader.dir, "output"))
	if err != nil {
		t.Fatal(err)
	}
	printed := strings.Split(string(output), "\n")
	for _, want := range shown {
		i := slices.IndexFunc(printed, func(got string) bool { return slices.Equal(stableWords(got), stableWords(want)) })
		if i < 0 {
			t.Fatalf("the README shows %q, but its examples printed:\n%s", want, output)
		}
		printed = printed[i+1:]
	}
}

// consoleExamples splits a page's console blocks into a script and the lines of output that they show.
func consoleExamples(page string) (script string, shown []string) {
	for _, block := range regexp.MustCompile("(?s)```console\n(.*?)```").FindAllStringSubmatch(page, -1) {
		for line := range strings.Lines(block[1]) {
			if command, ok := strings.CutPrefix(line, "$ "); ok {
				script += command
			} else {
				shown = append(shown, line)
			}
		}
	}
	return script, shown
}

var timeOrNode = regexp.MustCompile(`\b(now|\d\w+ ago|\d{4}-\d\d-\d\d \d\d:\d\d|n\d)\b`)

// stableWords returns a line's words, with a placeholder for the times and node names, which differ between runs.
func stableWords(line string) []string {
	return strings.Fields(timeOrNode.ReplaceAllString(line, "_"))
}
