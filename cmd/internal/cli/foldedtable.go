package cli

import (
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	columnGap = "  "
	// Folded cells are indented, so that no text of a user can pass for a row.
	foldIndent, foldedAgain = "    ", "      "
)

// foldedTable is the table of a report, of which a terminal must cut nothing. The columns that do not fit follow below each row,
// as "title: value". Without a terminal it is an ordinary table.
type foldedTable struct {
	table *Table
	shown int // columns in the latest header
}

// add renders a page. It repeats the header if the page has widened the columns so that fewer of them fit.
func (f *foldedTable) add(rows []Object) string {
	t := f.table
	if t.width == 0 {
		return t.Add(rows)
	}
	header := t.line(func(c Column) string { return c.Title })
	lines := make([][]string, len(rows))
	for i, row := range rows {
		lines[i] = t.line(func(c Column) string { return t.Cell(c.Value(row)) })
	}
	uncut := *t // the first column stays whole even if it is wider than the terminal
	uncut.width = 0
	var b strings.Builder
	if n := f.fitting(); n != f.shown {
		f.shown = n
		b.WriteString(uncut.padded(header[:n]))
	}
	for _, line := range lines {
		b.WriteString(uncut.padded(line[:f.shown]))
		b.WriteString(folded(header[f.shown:], line[f.shown:], t.width))
	}
	return b.String()
}

// fitting is the number of columns that fit the terminal side by side, and at least 1.
func (f *foldedTable) fitting() int {
	start := 0
	for i, width := range f.table.Widths {
		if i > 0 && start+width > f.table.width {
			return i
		}
		start += width + len(columnGap)
	}
	return len(f.table.Widths)
}

// folded lays out the cells that are not empty, as many on a line as fit.
func folded(titles, cells []string, width int) string {
	var lines []string
	for i, cell := range cells {
		if cell == Empty {
			continue
		}
		text := strings.ToLower(titles[i]) + ": " + cell
		last := len(lines) - 1
		if last >= 0 && utf8.RuneCountInString(lines[last]+columnGap+text) <= width {
			lines[last] += columnGap + text
		} else {
			lines = append(lines, indentedLines([]rune(text), width)...)
		}
	}
	return strings.Join(append(lines, ""), "\n")
}

// indentedLines breaks a folded cell into lines of at most width characters.
func indentedLines(text []rune, width int) (lines []string) {
	for indent := foldIndent; len(text) > 0; indent = foldedAgain {
		n := lineBreak(text, max(width-len(indent), 1))
		if part := strings.TrimSpace(string(text[:n])); part != "" {
			lines = append(lines, indent+part)
		}
		text = text[n:]
	}
	return lines
}

// lineBreak returns how many characters go on a line. The line ends after a space or a comma, if it has one.
func lineBreak(text []rune, room int) int {
	if len(text) <= room {
		return len(text)
	}
	for i, r := range slices.Backward(text[:room]) {
		if r == ' ' || r == ',' {
			return i + 1
		}
	}
	return room
}
