package main

import (
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// A program that follows the last release's README and manual keeps working, or the changelog says how to change it.
// testdata/README.md describes the checks.
func TestTheReleasedManualStillHolds(t *testing.T) {
	if testing.Short() {
		t.Skip("it needs the git history, and starts a cluster")
	}
	release := releases.Newest()
	source, err := release.Source(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	c := newManualComparison(t, readManual(t, source), readManual(t, "../.."))
	c.runExamples()
	c.compareCommandReference()
	c.compareReferenceNames()
	c.compareBlocks()
	c.compareInlineCommands()
	for _, kind := range []exampleKind{
		executedCommands, shownOutput, testedBlocks, dataBlocks, parsedCommands, inlineCommands, referenceFlags, referenceNames,
	} {
		if c.checked[kind] == 0 {
			t.Errorf("found no %s in the manual of %s", kind, release.Number)
		}
	}
	t.Logf("checked against %s: %v", release.Number, c.checked)

	changelog := readChangelog(t, "CHANGELOG.md")
	if slices.Contains(entriesOf(changelog), release.Number) { // its steps would excuse differences that came later
		t.Fatalf("the changelog still has the entry of %s; move it to the archive", release.Number)
	}
	for _, name := range slices.Sorted(maps.Keys(c.differences)) {
		if !hasUpgradeStep(changelog, name) {
			t.Errorf("`%s` differs from the manual of %s: %s", name, release.Number, c.differences[name])
		}
	}
	if t.Failed() {
		t.Log(`Undo each difference, or name it under "Before you upgrade" in the changelog. See testdata/README.md.`)
	}
}

// exampleKind is what one of the checks counts.
type exampleKind string

const (
	executedCommands exampleKind = "commands to run"
	shownOutput      exampleKind = "lines of output"
	testedBlocks     exampleKind = "blocks that tests run"
	dataBlocks       exampleKind = "files, programs and outputs"
	parsedCommands   exampleKind = "commands in blocks"
	inlineCommands   exampleKind = "commands in sentences"
	referenceFlags   exampleKind = "flags"
	referenceNames   exampleKind = "names in the reference"
)

// manualPages has the Markdown of the README and of each page, by its path in the checkout.
type manualPages map[string]string

func readManual(t *testing.T, dir string) manualPages {
	t.Helper()
	checkout, pages := os.DirFS(dir), manualPages{}
	paths, err := fs.Glob(checkout, "docs/*/*.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range append(paths, "README.md") {
		text, err := fs.ReadFile(checkout, path)
		if err != nil {
			t.Fatal(err)
		}
		pages[path] = string(text)
	}
	return pages
}

// manualComparison collects what a released manual shows, and this build does differently.
type manualComparison struct {
	t                 *testing.T
	root              *cobra.Command
	released, current manualPages
	executed          map[string]bool // the command lines that runExamples has run
	checked           map[exampleKind]int
	differences       map[string]string // the reason, by the name that the changelog must have
}

func newManualComparison(t *testing.T, released, current manualPages) *manualComparison {
	return &manualComparison{
		t: t, root: cli.Root(deps()), released: released, current: current,
		executed: map[string]bool{}, checked: map[exampleKind]int{}, differences: map[string]string{},
	}
}

// differs keeps the first reason for a name. The name loses its backticks, because it must fit into a code span.
func (c *manualComparison) differs(name, page, reason string) {
	if name = singleSpaced(strings.ReplaceAll(name, "`", "")); c.differences[name] == "" {
		c.differences[name] = page + ": " + reason
	}
}

func (c *manualComparison) blocksOf(text string) []manualtest.Block {
	c.t.Helper()
	blocks, err := manualtest.Blocks(text)
	if err != nil {
		c.t.Fatal(err)
	}
	return blocks
}

func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

var (
	upgradeSection  = regexp.MustCompile(`(?m)^### Before you upgrade\n((?:(?:[^#\n].*|####.*)?\n)*)`)
	listItem        = regexp.MustCompile(`(?m)^\* .*(?:\n +\S.*)*`)
	furtherSentence = regexp.MustCompile(`\.\** \S`)
)

// hasUpgradeStep reports whether an item under "Before you upgrade" has the name as a code span, and a further sentence.
func hasUpgradeStep(changelog, name string) bool {
	for _, section := range upgradeSection.FindAllStringSubmatch(changelog+"\n", -1) {
		for _, item := range listItem.FindAllString(section[1], -1) {
			if _, rest, named := strings.Cut(singleSpaced(item), "`"+name+"`"); named && furtherSentence.MatchString(rest) {
				return true
			}
		}
	}
	return false
}

func TestADifferenceNeedsItsNameAndAStep(t *testing.T) {
	const heading = "## 2.0 (unreleased)\n\n### Before you upgrade\n\n"
	for changelog, want := range map[string]bool{
		heading + "* `conclave a --b` is gone. Use `--c`.":                         true,
		heading + "* Other.\n* **`conclave a\n  --b` is gone.** Use `--c`.\n":      true,
		heading + "* `conclave a --b` is gone.\n* Use `--c`.\n":                    false,
		heading + "* `conclave a --bc` is gone. Use `--c`.\n":                      false,
		heading + "* Other.\n\n### Fixed\n\n* `conclave a --b` is gone. Use it.\n": false,
	} {
		if got := hasUpgradeStep(changelog, "conclave a --b"); got != want {
			t.Errorf("got %t for:\n%s", got, changelog)
		}
	}
}

func TestTheComparisonOfManualsFindsEachDifference(t *testing.T) {
	const page, notRun, generated = "docs/guides/a.md", "<!-- not run: a reason -->\n", manualtest.Generated + "\n"
	fenced := func(language, lines string) string { return "```" + language + "\n" + lines + "\n```\n" }
	flags := func(lines string) string { return "## conclave key list\n\n" + fenced("text", "Flags:\n"+lines) }
	for _, row := range []struct{ page, released, current, want string }{
		{page, fenced("", "conclave key list # why"), fenced("", "conclave key \\\n  list"), ""},
		{page, fenced("", "conclave key list"), notRun + fenced("", "conclave key list"), "conclave key list"},
		{page, fenced("", "conclave status\nls"), fenced("", "conclave status\nls -l"), "ls"},
		{page, fenced("", "conclave status"), fenced("", "conclave whoami\nconclave status"), "conclave status"},
		{page, fenced("", "conclave key list --gone"), "", "conclave key list --gone"},
		{page, notRun + fenced("", "conclave key list --prefix a"), "", ""},
		{page, notRun + fenced("", `a=$(sudo conclave key list -o json -Z | jq)`), "", "conclave key list -Z"},
		{page, notRun + fenced("", "conclave key show a b"), "", "conclave key show a b"},
		{page, fenced("yaml", "a: 1\nb: 2"), fenced("yaml", "a: 1\nc: 3\nb: 2"), ""},
		{page, fenced("text", "a: 1\nb: 2"), fenced("text", "a: 1\nb: 3"), "b: 2"},
		{page, "Run `conclave key\ngone NAME`.", "", "conclave key gone"},
		{page, "Run `conclave gone`.", "", "conclave gone"},
		{page, "Run `key rotate --gone`, and not `git log --gone`.", "", "conclave key rotate --gone"},
		{page, "See `conclave help xyzzy`.", "", "conclave help xyzzy"},
		{commandReference, flags("      --prefix string   any text"), "", ""},
		{commandReference, flags("      --prefix   any text"), "", "conclave key list --prefix"},
		{commandReference, flags("      --prefix string   any\n                 text (default \"a\")"), "", "conclave key list --prefix"},
		{commandReference, flags("  -Z, --prefix string   any text"), "", "conclave key list --prefix"},
		{commandReference, "## conclave key list\n\n[Shared flags](#shared-flags):\n`--gone`\n", "", "conclave key list --gone"},
		{commandReference, "## conclave grant gone\n", "", "conclave grant gone"},
		{"docs/reference/exit-codes.md", generated + "| `A` | old | 2 | 400 | B |\n", generated + "| `A` | new | 2 | 400 | B |\n", ""},
		{"docs/reference/exit-codes.md", generated + "| `A` | old | 2 | 400 | B |\n", generated + "| `A` | old | 3 | 400 | B |\n", "A"},
		{"docs/reference/settings.md", generated + "* `a.b` (string) is old.\n", generated, "a.b"},
	} {
		released := manualPages{commandReference: "## conclave key\n"}
		released[row.page] = row.released
		released[commandReference] = generated + "\n" + released[commandReference]
		c := newManualComparison(t, released, manualPages{row.page: row.current})
		c.compareCommandReference()
		c.compareReferenceNames()
		c.compareBlocks()
		c.compareInlineCommands()
		if got := strings.Join(slices.Sorted(maps.Keys(c.differences)), ", "); got != row.want {
			t.Errorf("got %q, want %q, for:\n%s", c.differences, row.want, row.released)
		}
	}
}
