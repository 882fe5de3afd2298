package cli

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/transport/advice/sheet"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Listing prints a list of another package as its pages come: a table, CSV, or JSON. Only YAML and --field keep the whole list.
// A list that fails halfway is no valid JSON, so no program takes it for all.
type Listing struct {
	env   *Env
	of    Layout
	csv   bool
	sheet *sheet.Writer[Object]
	table *foldedTable
	begun bool
	kept  []any
}

// NewListing gives a command the flag --csv. Brief and wide are names of members; CSV has the wide ones.
func NewListing(e *Env, c *cobra.Command, brief, wide string) *Listing {
	l := &Listing{env: e, of: Layout{Brief: ColumnsOf(strings.Fields(brief)...), Wide: ColumnsOf(strings.Fields(wide)...)}, kept: []any{}}
	l.sheet = sheet.NewWriter(sheetColumns(l.of.Wide))
	CSVFlag(e, c, &l.csv, "print CSV for a spreadsheet, with the columns of -o wide")
	return l
}

// CSV reports whether the flag is given.
func (l *Listing) CSV() bool { return l.csv }

func (l *Listing) streamsJSON() bool {
	return l.env.Flags.Output == formatJSON && l.env.Flags.Field == ""
}

// AddRows prints a page of values that have a JSON form.
func AddRows[T any](l *Listing, page []T) error {
	rows := make([]Object, len(page))
	for i, v := range page {
		var err error
		if rows[i], err = DocumentOf(v); err != nil {
			return err
		}
	}
	return l.add(rows)
}

func (l *Listing) add(rows []Object) error {
	var b strings.Builder
	switch {
	case l.csv:
		return WriteCSV(l.env, l.sheet, rows)
	case l.streamsJSON():
		for _, row := range rows {
			text, err := Encode(row)
			if err != nil {
				return err
			}
			b.WriteString(map[bool]string{false: `{"items":[`, true: ","}[l.begun] + string(text))
			l.begun = true
		}
	case l.env.Structured():
		for _, row := range rows {
			l.kept = append(l.kept, row)
		}
	case len(rows) > 0:
		if l.table == nil {
			l.table = &foldedTable{table: l.env.Look().Table(l.of)}
		}
		b.WriteString(l.table.add(rows))
	}
	return l.env.WriteText(b.String())
}

func sheetColumns(columns []Column) (all []sheet.Column[Object]) {
	for _, c := range columns {
		all = append(all, sheet.Column[Object]{Name: strings.ReplaceAll(strings.ToLower(c.Title), " ", "_"), Cell: func(row Object) string {
			if text := (Look{Wide: true}).Cell(c.Value(row)); text != Empty {
				return text
			}
			return ""
		}})
	}
	return all
}

// End finishes the list. In JSON and YAML the members of rest follow the items; notes go to stderr in every format.
func (l *Listing) End(rest any, notes []string) error {
	o, err := DocumentOf(rest)
	switch {
	case err != nil:
	case l.streamsJSON():
		var text []byte
		if text, err = Encode(o); err == nil {
			err = l.env.WriteText(map[bool]string{false: `{"items":[`}[l.begun] + "]," + string(text[1:]) + "\n")
		}
	case l.env.Structured():
		err = l.env.Print(append(Object{{"items", l.kept}}, o...))
	default:
		err = l.add(nil) // CSV has its header also without rows
	}
	for _, note := range notes {
		l.env.Say("%s", OneLine(note))
	}
	return err
}

// KeyFilterFlags gives a command of another package the flags by which key list chooses keys.
func KeyFilterFlags(e *Env, c *cobra.Command, q *vaultpb.ListKeysRequest) { ListFilter(e, c, q) }

// SpanFlag gives a command a flag for a duration such as 30d. *into keeps its value if the flag is not given.
func SpanFlag(c *cobra.Command, into *time.Duration, name, usage string) {
	c.Flags().Var((*spanValue)(into), name, usage)
}

type spanValue time.Duration

// String implements pflag.Value.
func (s *spanValue) String() string {
	if *s == 0 {
		return "0"
	}
	return Span(*s).Short()
}

// Set implements pflag.Value.
func (s *spanValue) Set(text string) error {
	d, err := ParseSpan(text)
	*s = spanValue(d)
	return err
}

// Type implements pflag.Value.
func (*spanValue) Type() string { return "duration" }

// Progress counts on a terminal what a command of another package has done. Scripts see nothing.
type Progress struct{ m *meter }

// NewProgress counts things, such as "keys".
func NewProgress(e *Env, things string) Progress { return Progress{NewMeter(e, 0, 1, things)} }

// Add counts some more.
func (p Progress) Add(n int) { p.m.Add(int64(n)) }

// Erase takes the line away, before anything else is printed. The next Add may draw it again.
func (p Progress) Erase() {
	p.m.mu.Lock()
	defer p.m.mu.Unlock()
	p.m.erase()
}
