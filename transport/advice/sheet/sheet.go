// Package sheet writes CSV for spreadsheets. The reports, the lists of the command line and the console's downloads all use it,
// so no user's text becomes a formula in any of them.
package sheet

import (
	"encoding/csv"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/quote"
)

// Column is the name of a column, and how a row gives its cell.
type Column[T any] struct {
	Name string
	Cell func(T) string
}

// Writer writes a table page by page.
type Writer[T any] struct {
	columns []Column[T]
	begun   bool
	marks   bool // see MarkText
}

// NewWriter returns a writer that has not written its header yet.
func NewWriter[T any](columns []Column[T]) *Writer[T] { return &Writer[T]{columns: columns} }

// MarkText puts an apostrophe before every text that a spreadsheet would convert, such as the name 1e5. It is an option because
// programs read the same files. The other common form, ="1e5", is a formula, and these files never contain one.
func (w *Writer[T]) MarkText() { w.marks = true }

// valueColumns hold numbers, dates and truth values, which a spreadsheet should convert. A name means the same in every table.
// MarkText treats any other column as text, so a column that is missing here still keeps its spelling.
var valueColumns = []string{
	"age_days", "amount", "bits", "chain_id", "count", "index", "leaf", "missing", "nonce", "primary_version", "sequence", "version",
	"deprecated_after", "disallowed_after",
	"approved", "ended", "handed_out", "held", "limit_held", "quantum_safe", "renews_itself", "rescue",
}

func (w *Writer[T]) cell(c Column[T], row T) string {
	if w.marks && !slices.Contains(valueColumns, c.Name) {
		return marked(quote.Line(c.Cell(row)))
	}
	return c.Cell(row)
}

// Write writes a page of rows. The first call begins with the header, even if it has no rows.
func (w *Writer[T]) Write(to io.Writer, rows []T) error {
	var lines [][]string
	add := func(cell func(Column[T]) string) {
		line := make([]string, len(w.columns))
		for i, c := range w.columns {
			line[i] = inert(cell(c))
		}
		lines = append(lines, line)
	}
	if !w.begun {
		w.begun = true
		add(func(c Column[T]) string { return c.Name })
	}
	for _, row := range rows {
		add(func(c Column[T]) string { return w.cell(c, row) })
	}
	return csv.NewWriter(to).WriteAll(lines)
}

// formula finds where a spreadsheet would begin one: at the start of a cell, or after a semicolon, at which many of them divide cells.
var formula = lazyregexp.New(`(^|;)([\s\p{Z}"]*[=+\-@＝＋－＠])`)

// inert returns a text that no spreadsheet runs. Anyone who may describe a key chooses these texts, and an auditor opens them.
func inert(text string) string {
	text = quote.Line(text)
	first, _ := utf8.DecodeRuneInString(text)
	beginsPlainly := text == "" || unicode.IsLetter(first) || unicode.IsDigit(first)
	if beginsPlainly && !strings.Contains(text, ";") { // nearly every cell, for which the expression is slow
		return text
	}
	return formula.ReplaceAllString(text, "$1'$2")
}
