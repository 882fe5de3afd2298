// Package manual shows the pages of the folder docs in a terminal, for "conclave help TOPIC".
//
// A guide says what to do first, then what happens and why. Pages for custodians and officers name no Raft and no Go. The end-to-end
// tests run the commands of the pages as they stand there; package manualtest says how to mark a block that cannot be run.
//
// Pages use the small part of Markdown that Text can show: headings, paragraphs, lists, tables, fenced blocks and links.
package manual

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/docs"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// Page is one page of the manual, or a part of one that is a topic too.
type Page struct {
	Topic   string   // its name for "conclave help"
	Aliases []string // other names that lead to it
	Section string
	Path    string // within the folder docs
	Title   string
	Parts   []Page
	Within  string // for a part, the topic of its page
	text    string
	own     string // the text outside the parts
}

// Pages returns the manual in reading order.
func Pages() []Page { return slices.Clone(pages()) }

var pages = sync.OnceValue(func() []Page {
	var all []Page
	for _, section := range docs.Contents {
		for _, topic := range section.Topics {
			p := Page{Topic: topic, Section: section.Title, Path: section.Folder + "/" + topic + ".md"}
			text, err := docs.Files.ReadFile(p.Path)
			if err != nil {
				panic(err) // both the table and the files are in the program
			}
			p.text = string(text)
			p.Title, _, _ = strings.Cut(strings.TrimPrefix(p.text, "# "), "\n")
			p.Aliases = aliasesOf(topic)
			p.findParts()
			all = append(all, p)
		}
	}
	return all
})

func aliasesOf(topic string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(docs.Aliases)), func(old string) bool { return docs.Aliases[old] != topic })
}

// Markdown is the page as it is written, without its parts.
func (p Page) Markdown() string { return p.own }

// Text is the page for a terminal of so many columns.
func (p Page) Text(columns int) string {
	w := writer{columns: columns, page: p}
	for line := range strings.Lines(p.text) {
		w.line(strings.TrimRight(line, "\n"))
	}
	w.flush()
	if p.Within != "" {
		return strings.TrimRight(w.out.String(), "\n") + "\n\nThis is a section of: conclave help " + p.Within + "\n"
	}
	return w.out.String()
}

// writer collects the lines of a paragraph, an item or a row until they end.
type writer struct {
	out     strings.Builder
	page    Page
	columns int
	words   []string
	first   string // before the first line,
	rest    string // and before the others
	code    bool
	shell   bool     // the block is of commands
	margin  string   // of a block
	section string   // the last "##" heading
	titles  []string // of the current table's columns
}

var (
	heading   = lazyregexp.New(`^(#+) (.*)`)
	item      = lazyregexp.New(`^( *(?:[-*]|\d+\.) +)(.*)`)
	bold      = lazyregexp.New("(`[^`]*`)|[*][*]") // the stars go, unless they are code
	separator = lazyregexp.New(`^\|[-| :]+\|$`)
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
	case strings.HasPrefix(text, "!["): // a picture
	case text == "":
		w.flush()
		w.out.WriteString("\n")
		w.titles = nil
	case heading.MatchString(line):
		parts := heading.FindStringSubmatch(line)
		if parts[1] == "##" {
			w.section = parts[2]
		}
		under := "="
		if parts[1] != "#" {
			under = "-"
		}
		w.out.WriteString(parts[2] + "\n" + strings.Repeat(under, utf8.RuneCountInString(parts[2])) + "\n")
	case separator.MatchString(text):
	case text[0] == '|':
		w.row(strings.Split(strings.Trim(text, "|"), "|"))
	case item.MatchString(line):
		w.flush()
		parts := item.FindStringSubmatch(line)
		w.first, w.rest = parts[1], strings.Repeat(" ", len(parts[1]))
		w.words = strings.Fields(parts[2])
	default:
		w.words = append(w.words, strings.Fields(text)...)
	}
}

// row writes a row of a table as a list entry, because few tables fit a terminal. Two cells explain each other. With
// more, each gets a line and the title of its column.
func (w *writer) row(cells []string) {
	w.flush()
	switch {
	case w.titles == nil:
		w.titles = cells
	case len(cells) == 2:
		w.cell("  ", "      ", cells[0], cells[1])
	default:
		w.cell("  ", "    ", w.titles[0], cells[0])
		for i := 1; i < min(len(cells), len(w.titles)); i++ {
			if strings.TrimSpace(cells[i]) != "" {
				w.cell("      ", "        ", w.titles[i], cells[i])
			}
		}
	}
}

func (w *writer) cell(first, rest, title, text string) {
	if title = strings.TrimSpace(title); title != "" {
		text = title + ": " + text
	}
	w.first, w.rest, w.words = first, rest, strings.Fields(text)
	w.flush()
}

// remark is what follows a command on its line.
var remark = lazyregexp.New(`^( *)(\S.*?) {2,}# (.*)$`)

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
		case quote == 0 && r == '\'' && strings.HasSuffix(word, `\`): // an escaped quote opens nothing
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

var link = lazyregexp.New(`\[([^\]]+)\]\(([^)]+)\)`)

// flush writes what was collected, in lines that fit.
func (w *writer) flush() {
	if len(w.words) == 0 {
		return
	}
	text := link.ReplaceAllStringFunc(strings.Join(w.words, " "), func(l string) string {
		parts := link.FindStringSubmatch(l)
		file, anchor, _ := strings.Cut(parts[2], "#")
		if file == "" && w.page.Within != "" && !w.page.hasHeading(anchor) {
			file = w.page.Path
		}
		source, outside := strings.CutPrefix(file, "../../")
		switch {
		case file == "":
			return parts[1] + w.within(parts[1], anchor)
		case outside:
			return parts[1] + " (" + source + " in the source)"
		case strings.HasSuffix(file, ".md") && !strings.Contains(file, ":"):
			return parts[1] + " (conclave help " + topicAt(file, anchor) + ")"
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

// within returns what follows the text of a link within the page: the topic of another part, or a heading that the text does not name.
func (w *writer) within(text, anchor string) string {
	for _, part := range w.page.Parts {
		if part.Title != w.section && part.hasHeading(anchor) {
			return " (conclave help " + part.Topic + ")"
		}
	}
	if title := w.page.headingAt(anchor); title != "" && !strings.EqualFold(title, text) {
		return ` (see "` + title + `")`
	}
	return ""
}
