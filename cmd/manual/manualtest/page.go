// Package manualtest gives tests the examples of the manual, so that a page that is wrong fails a test.
//
// A block between fences has commands if it names no language, or sh. Every such command is either taken by a test, or its block has
// this line directly above it, which conclave help does not show:
//
//	<!-- not run: the reason -->
//
// A test names a part of a page as "PAGE.md#TOPIC". "PAGE.md" is the text outside the parts.
//
// Two checks enforce that. A test that calls Open or Excerpt fails unless it takes every command that it asked for. And this package's
// own test finds those calls, and those of Says, in the sources, and fails for a command that none of them asks for.
// The tests execute the commands themselves, because each has its own cluster, users and shell.
package manualtest

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/manual"
)

// Generated is the line of a reference page below which everything is made from the code.
const Generated = "<!-- The rest is generated: make generate -->"

// block is what stands between two fences, without the fences' indentation.
type block struct {
	language string
	lines    []string
	at       int    // number of the first of those lines on the page
	notRun   string // the reason of its mark
}

func (b block) hasCommands() bool { return b.language == "" || b.language == "sh" }

var mark = regexp.MustCompile(`^<!-- not run: (\S.*) -->$`)

// parse returns the blocks of a page.
func parse(text string) (blocks []block, _ error) {
	var open *block
	var margin, reason string
	for i, line := range strings.Split(text, "\n") {
		trimmed := strings.TrimSpace(line)
		language, fence := strings.CutPrefix(trimmed, "```")
		switch {
		case open != nil && fence:
			blocks, open = append(blocks, *open), nil
		case open != nil:
			open.lines = append(open.lines, strings.TrimPrefix(line, margin))
		case reason != "" && (!fence || !block{language: language}.hasCommands()):
			return nil, fmt.Errorf("line %d: a block of commands must follow the mark directly", i)
		case fence:
			open, margin, reason = &block{language: language, at: i + 2, notRun: reason}, line[:strings.Index(line, "`")], ""
		case mark.MatchString(trimmed):
			reason = mark.FindStringSubmatch(trimmed)[1]
		case strings.HasPrefix(trimmed, "<!--") && trimmed != Generated && !strings.HasPrefix(trimmed, manual.PartMark):
			return nil, fmt.Errorf("line %d: write a mark on one line, as <!-- not run: the reason -->", i+1)
		}
	}
	if open != nil || reason != "" {
		return nil, errors.New("the page ends within a block, or with a mark")
	}
	return blocks, nil
}

// Page has the blocks of a page that the test has not taken yet.
type Page struct {
	Name   string
	t      testing.TB
	blocks []block
}

func nameOf(p manual.Page) string {
	if p.Within != "" {
		return p.Within + ".md#" + p.Topic
	}
	return p.Topic + ".md"
}

// Markdown returns the text of a page, for a test that needs more of it than its blocks.
func Markdown(t testing.TB, name string) string {
	t.Helper()
	pages := manual.Topics()
	i := slices.IndexFunc(pages, func(p manual.Page) bool { return nameOf(p) == name })
	if i < 0 {
		t.Fatalf("the manual has no page %s", name)
	}
	return pages[i].Markdown()
}

// load reads a page, with its marked blocks.
func load(t testing.TB, name string, changed ...string) *Page {
	t.Helper()
	blocks, err := parse(strings.NewReplacer(changed...).Replace(Markdown(t, name)))
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return &Page{Name: name, t: t, blocks: blocks}
}

// Open returns a page without its marked blocks. The test fails if it does not take every command.
// Changed are pairs of what the page writes and what is meant in the test.
func Open(t testing.TB, name string, changed ...string) *Page {
	t.Helper()
	return load(t, name, changed...).excerpt("", "").demand()
}

// Read is Open for a test that borrows only some of a page. Another test must run the page's commands.
func Read(t testing.TB, name string) *Page {
	t.Helper()
	return load(t, name).excerpt("", "")
}

// Excerpt is Open for the commands from "conclave FROM…" up to, and without, "conclave UNTIL…". An empty string means that end of the page.
func Excerpt(t testing.TB, name, from, until string) *Page {
	t.Helper()
	return load(t, name).excerpt(from, until).demand()
}

// Says returns the arguments of the first command on a page that begins with "conclave BEGINS". It may be in a marked block.
func Says(t testing.TB, name, begins string, changed ...string) []string {
	t.Helper()
	return load(t, name).skipTo(begins).Args(begins, changed...)
}

func (p *Page) demand() *Page {
	p.t.Cleanup(func() {
		if !p.t.Failed() && !p.t.Skipped() && p.Peek() != "" {
			p.t.Errorf("%s: these commands were not run:\n%s", p.Name, p.Script())
		}
	})
	return p
}

func (p *Page) excerpt(from, until string) *Page {
	p.t.Helper()
	p.blocks = slices.DeleteFunc(p.blocks, func(b block) bool { return b.notRun != "" })
	if from != "" {
		p.skipTo(from)
	}
	if until != "" {
		end := (&Page{p.Name, p.t, slices.Clone(p.blocks)}).skipTo(until).first().at
		for i, b := range p.blocks {
			p.blocks[i].lines = b.lines[:min(len(b.lines), max(0, end-b.at))]
		}
	}
	return p
}

func (p *Page) skipTo(begins string) *Page {
	p.t.Helper()
	for !p.At(begins) {
		if p.Peek() == "" {
			p.t.Fatalf("%s has no command that begins with: conclave %s", p.Name, begins)
		}
		p.Line()
	}
	return p
}

// first returns the block whose first line is the next command; nil if there is none.
func (p *Page) first() *block {
	for i := range p.blocks {
		for b := &p.blocks[i]; b.hasCommands() && len(b.lines) > 0; b.lines, b.at = b.lines[1:], b.at+1 {
			if strings.TrimSpace(b.lines[0]) != "" {
				return b
			}
		}
	}
	return nil
}

// Peek returns the next line of commands without taking it; empty if there is none.
func (p *Page) Peek() string {
	if b := p.first(); b != nil {
		return strings.TrimSpace(b.lines[0])
	}
	return ""
}

// At reports whether the next command begins with "conclave BEGINS".
func (p *Page) At(begins string) bool { return strings.HasPrefix(p.Peek(), "conclave "+begins) }

// Line takes the next line of commands.
func (p *Page) Line() string {
	p.t.Helper()
	line, b := p.Peek(), p.first()
	if b == nil {
		p.t.Fatalf("%s has no further command", p.Name)
		return ""
	}
	b.lines, b.at = b.lines[1:], b.at+1
	return line
}

// Command takes the next line, which must begin with "conclave BEGINS".
func (p *Page) Command(begins string) string {
	p.t.Helper()
	if !p.At(begins) {
		p.t.Fatalf("%s: the next command is not %q, but %q", p.Name, "conclave "+begins, p.Peek())
	}
	return p.Line()
}

// Args is Command, and returns the arguments as Split does.
func (p *Page) Args(begins string, changed ...string) []string {
	p.t.Helper()
	return Split(p.Command(begins), changed...)
}

// Script takes all commands that are left.
func (p *Page) Script() string {
	var lines []string
	for p.Peek() != "" {
		lines = append(lines, p.Line())
	}
	return strings.Join(lines, "\n")
}

// Take takes the next block in a language, such as a file in yaml. The empty language takes a block of commands.
func (p *Page) Take(language string) string {
	p.t.Helper()
	i := slices.IndexFunc(p.blocks, func(b block) bool {
		return len(b.lines) > 0 && (b.language == language || language == "" && b.hasCommands())
	})
	if i < 0 {
		p.t.Fatalf("%s has no further block of the language %q", p.Name, language)
	}
	text := strings.Join(p.blocks[i].lines, "\n") + "\n"
	p.blocks = slices.Delete(p.blocks, i, i+1)
	return text
}

var shellWord = regexp.MustCompile(`"[^"]*"|\S+`)

// Split returns the arguments of a command line, without the program's name and the comment.
// Changed are pairs of what the page writes and what is meant in the test.
func Split(line string, changed ...string) []string {
	command, _, _ := strings.Cut(line, " #")
	args := shellWord.FindAllString(strings.NewReplacer(changed...).Replace(command), -1)[1:]
	for i, a := range args {
		args[i] = strings.Trim(a, `"`)
	}
	return args
}
