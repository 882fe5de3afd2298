// Package sheet writes CSV for spreadsheets. The reports, the lists of the command line and the console's downloads all use it,
// so no user's text becomes a formula in any of them.
package sheet

import (
	"encoding/csv"
	"io"
	"regexp"

	"github.com/conclave-vault/conclave/vault/quote"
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
}

// NewWriter returns a writer that has not written its header yet.
func NewWriter[T any](columns []Column[T]) *Writer[T] { return &Writer[T]{columns: columns} }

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
		add(func(c Column[T]) string { return c.Cell(row) })
	}
	return csv.NewWriter(to).WriteAll(lines)
}

// formula finds where a spreadsheet would begin one: at the start of a cell, or after a semicolon, at which many of them divide cells.
var formula = regexp.MustCompile(`(^|;)([\s\p{Z}"]*[=+\-@＝＋－＠])`)

// inert returns a text that no spreadsheet runs. Anyone who may describe a key chooses these texts, and an auditor opens them.
func inert(text string) string { return formula.ReplaceAllString(quote.Line(text), "$1'$2") }
