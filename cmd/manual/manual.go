// Package manual is the manual: one page a task, in the files beside this one, which are in the program too ("conclave help TOPIC").
//
// A page is written for somebody tired: what to do first, then what happens and why. Pages for custodians and officers name no raft and no Go. The end-to-end tests run the
// commands of the pages as they stand there; package manualtest says how to mark a block that cannot be run.
//
// Pages use a small part of Markdown, which Text can show in a terminal: headings, paragraphs, lists, tables, blocks of commands between fences, and links to each other.
package manual

import (
	"embed"
	"io/fs"
	"regexp"
	"strings"
	"unicode/utf8"
)

//go:embed *.md
var pages embed.FS

// Page is one task.
type Page struct {
	Topic string // its name for "conclave help"
	Title string
	text  string
}

// Pages of the manual, by topic.
func Pages() []Page {
	names, err := fs.Glob(pages, "*.md")
	if err != nil {
		panic(err) // the pattern is constant
	}
	all := make([]Page, len(names))
	for i, name := range names {
		text, err := pages.ReadFile(name)
		if err != nil {
			panic(err) // it is in the program
		}
		title, _, _ := strings.Cut(strings.TrimPrefix(string(text), "# "), "\n")
		all[i] = Page{Topic: strings.TrimSuffix(name, ".md"), Title: title, text: string(text)}
	}
	return all
}

// Markdown is the page as it is written.
func (p Page) Markdown() string { return p.text }

// Text is the page for a terminal of so many columns.
func (p Page) Text(columns int) string {
	w := writer{columns: columns}
	for line := range strings.Lines(p.text) {
		w.line(strings.TrimRight(line, "\n"))
	}
	w.flush()
	return w.out.String()
}

// writer collects the lines of a paragraph, an item or a row until they end.
type writer struct {
	out     strings.Builder
	columns int
	words   []string
	first   string // before the first line,
	rest    string // and before the others
	code    bool
	shell   bool   // the block is of commands
	margin  string // of a block
}

var (
	heading   = regexp.MustCompile(`^(#+) (.*)`)
	item      = regexp.MustCompile(`^( *(?:[-*]|\d+\.) +)(.*)`)
	bold      = regexp.MustCompile("(`[^`]*`)|[*][*]") // the stars go, unless they are code
	separator = regexp.MustCompile(`^\|[-| :]+\|$`)
)

func (w *writer) line(line string) {
	text := strings.TrimSpace(line)
	switch {
	case strings.HasPrefix(text, "```"):
		w.flush()
		w.code, w.shell, w.margin = !w.code, text == "```", line[:strings.Index(line, "`")]+"    "
	case w.code:
		line = strings.TrimRight(w.margin+strings.ReplaceAll(strings.TrimPrefix(line, w.margin[4:]), "\t", "    "), " ")
		if w.shell {
			line = Command(line, w.columns)
		}
		w.out.WriteString(line + "\n")
	case strings.HasPrefix(text, "<!--"): // a mark for the tests; see package manualtest
	case text == "":
		w.flush()
		w.out.WriteString("\n")
	case heading.MatchString(line):
		parts := heading.FindStringSubmatch(line)
		under := "="
		if parts[1] != "#" {
			under = "-"
		}
		w.out.WriteString(parts[2] + "\n" + strings.Repeat(under, utf8.RuneCountInString(parts[2])) + "\n")
	case separator.MatchString(text):
		w.words = nil // what the columns are called says nothing without them
	case text[0] == '|':
		w.flush()
		what, rest, _ := strings.Cut(strings.Trim(text, "| "), "|")
		w.first, w.rest = "  ", "      "
		w.words = strings.Fields(strings.TrimSpace(what) + ": " + strings.ReplaceAll(rest, "|", ";"))
	case item.MatchString(line):
		w.flush()
		parts := item.FindStringSubmatch(line)
		w.first, w.rest = parts[1], strings.Repeat(" ", len(parts[1]))
		w.words = strings.Fields(parts[2])
	default:
		w.words = append(w.words, strings.Fields(text)...)
	}
}

// remark is what follows a command on its line.
var remark = regexp.MustCompile(`^( *)(\S.*?) {2,}# (.*)$`)

// Command breaks a command that is wider than the terminal so that it can be copied all the same: between words, with a backslash, and what is said about it first.
func Command(line string, columns int) string {
	if utf8.RuneCountInString(line) <= columns {
		return line
	}
	if parts := remark.FindStringSubmatch(line); parts != nil {
		w := writer{columns: columns, first: parts[1] + "# ", rest: parts[1] + "# ", words: strings.Fields(parts[3])}
		w.flush()
		return w.out.String() + Command(parts[1]+parts[2], columns)
	}
	indent := line[:len(line)-len(strings.TrimLeft(line, " "))]
	var out strings.Builder
	at := 0
	for i, word := range shellWords(line[len(indent):]) {
		n := utf8.RuneCountInString(word)
		switch {
		case i == 0:
			out.WriteString(indent + word)
			at = len(indent) + n
		case at+1+n+len(` \`) > columns:
			out.WriteString(" \\\n  " + indent + word)
			at = len(indent) + 2 + n
		default:
			out.WriteString(" " + word)
			at += 1 + n
		}
	}
	return out.String()
}

// shellWords are what blanks separate, but for those between quotes.
func shellWords(text string) (words []string) {
	var quote rune
	word := ""
	for _, r := range text {
		switch {
		case r == ' ' && quote == 0:
			if word != "" {
				words = append(words, word)
			}
			word = ""
			continue
		case r == quote:
			quote = 0
		case quote == 0 && (r == '"' || r == '\''):
			quote = r
		}
		word += string(r)
	}
	return append(words, word)
}

var link = regexp.MustCompile(`\[([^\]]+)\]\(([^)]+)\)`)

// flush writes what was collected, in lines that fit.
func (w *writer) flush() {
	if len(w.words) == 0 {
		return
	}
	text := link.ReplaceAllStringFunc(strings.Join(w.words, " "), func(l string) string {
		parts := link.FindStringSubmatch(l)
		if topic, page := strings.CutSuffix(parts[2], ".md"); page {
			return parts[1] + " (conclave help " + topic + ")"
		}
		return parts[1] + " (" + parts[2] + ")"
	})
	line := w.first
	for i, word := range strings.Fields(bold.ReplaceAllString(text, "$1")) {
		switch {
		case i == 0:
			line += word
		case utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > w.columns:
			w.out.WriteString(line + "\n")
			line = w.rest + word
		default:
			line += " " + word
		}
	}
	w.out.WriteString(line + "\n")
	w.words, w.first, w.rest = nil, "", ""
}
