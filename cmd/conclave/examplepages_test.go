package main

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

var lineComment = regexp.MustCompile(`(^|\s)#(\s.*|$)`)

func withoutComment(line string) string { return singleSpaced(lineComment.ReplaceAllString(line, "")) }

func joinContinued(lines []string) []string {
	return strings.Split(strings.ReplaceAll(strings.Join(lines, "\n"), "\\\n", " "), "\n")
}

// essentialLines returns a block without its comments, spacing and empty lines.
func essentialLines(b manualtest.Block) (lines []string) {
	for _, line := range joinContinued(b.Lines) {
		if line = withoutComment(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// written returns the part of a page that is not generated.
func (pages manualPages) written(path string) string {
	text, _, _ := strings.Cut(pages[path], manualtest.Generated)
	return text
}

// compareBlocks relies on package manualtest: a test runs every block of commands in today's manual that has no mark.
// So a released block that is still there, on any page, need not be run again.
func (c *manualComparison) compareBlocks() {
	var tested, data [][]string
	for path := range c.current {
		for _, b := range c.blocksOf(c.current.written(path)) {
			if !b.Commands {
				data = append(data, essentialLines(b))
			} else if !b.NotRun {
				tested = append(tested, essentialLines(b))
			}
		}
	}
	for _, page := range slices.Sorted(maps.Keys(c.released)) {
		for _, b := range c.blocksOf(c.released.written(page)) {
			lines := essentialLines(b)
			parses := true
			for _, line := range lines {
				parses = c.parseCommandsIn(page, line) && parses
			}
			switch {
			case !parses, b.NotRun, b.Language == "console": // the difference has its name, or nothing can run it, or it was run
			case b.Commands:
				c.compareTestedBlock(page, lines, tested)
			case !strings.HasPrefix(page, "docs/design/"): // these pages have diagrams
				c.compareDataBlock(page, lines, data)
			}
		}
	}
}

// compareTestedBlock counts an added line as a change, because the released lines may no longer work without it.
func (c *manualComparison) compareTestedBlock(page string, lines []string, tested [][]string) {
	c.checked[testedBlocks]++
	if slices.ContainsFunc(tested, func(block []string) bool { return slices.Equal(block, lines) }) {
		return
	}
	notRun := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return c.executed[line] })
	all := slices.Concat(tested...)
	names := slices.DeleteFunc(slices.Clone(notRun), func(line string) bool { return slices.Contains(all, line) })
	if len(names) == 0 {
		names = notRun[:min(1, len(notRun))]
	}
	for _, name := range names {
		c.differs(name, page, "no test runs its block in the released form; if that still works, add it to "+keptExamples)
	}
}

// compareDataBlock looks for a block that still has all the lines, in their order.
func (c *manualComparison) compareDataBlock(page string, lines []string, data [][]string) {
	c.checked[dataBlocks]++
	most := 0
	for _, block := range data {
		found := 0
		for _, line := range block {
			if found < len(lines) && line == lines[found] {
				found++
			}
		}
		most = max(most, found)
	}
	if most < len(lines) {
		c.differs(lines[most], page, "the block that begins with "+lines[0]+" no longer has this line")
	}
}

// promisedColumns has the generated pages that list names, each with the further columns that programs depend on.
// TestTheReferenceIsCurrent ties today's pages to the code.
var promisedColumns = map[string][]int{
	"docs/reference/action-names.md":     nil,
	"docs/reference/alert-conditions.md": nil,
	"docs/reference/api.md":              {1},       // the routes
	"docs/reference/exit-codes.md":       {2, 3, 4}, // the exit code, and the statuses of HTTP and gRPC
	"docs/reference/metrics.md":          {1, 2},    // the type and the labels
	"docs/reference/settings.md":         nil,
}

var referenceRow = regexp.MustCompile("(?m)^[*|] `([^`]+)`.*")

// referenceEntries returns the names on a generated page, each with the items of its promised columns.
func (pages manualPages) referenceEntries(path string) map[string][]string {
	_, generated, _ := strings.Cut(pages[path], manualtest.Generated)
	entries := map[string][]string{}
	for _, row := range referenceRow.FindAllStringSubmatch(generated, -1) {
		name, cells := row[1], strings.Split(row[0], "|")[1:]
		entries[name] = append(entries[name], name)
		for _, column := range promisedColumns[path] {
			entries[name] = append(entries[name], strings.Split(strings.TrimSpace(cells[column]), ", ")...)
		}
	}
	return entries
}

func (c *manualComparison) compareReferenceNames() {
	for page := range promisedColumns {
		released, current := c.released.referenceEntries(page), c.current.referenceEntries(page)
		if c.released[page] != "" && len(released) == 0 {
			c.t.Errorf("found no names in %s", page)
		}
		for name, items := range released {
			c.checked[referenceNames]++
			for _, item := range items {
				if item != "" && !slices.Contains(current[name], item) {
					c.differs(name, page, "the page no longer has "+item)
				}
			}
		}
	}
}
