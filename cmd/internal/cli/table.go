package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Look is how a person is shown values. Programs get them from -o json, which knows nothing of it.
type Look struct {
	Wide   bool      // -o wide: every column and member, whole names, absolute times
	Now    time.Time // relative times count from it
	width  int       // columns of the terminal: longer rows are cut; 0: none is
	colour bool
}

// Values of --color.
const (
	colourAuto   = "auto"
	colourAlways = "always"
	colourNever  = "never"
)

var colourings = []string{colourAuto, colourAlways, colourNever}

// Look at what stdout is, once: a pager may take its place.
func (e *Env) Look() Look {
	if e.looks != nil {
		return *e.looks
	}
	l := Look{Wide: e.Flags.Output == formatWide, Now: time.Now()}
	if e.Deps.Now != nil {
		l.Now = e.Deps.Now()
	}
	l.colour = e.Flags.colour == colourAlways
	if f, ok := e.Deps.Stdout.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		l.colour = l.colour || e.Flags.colour == colourAuto && e.Deps.Getenv("NO_COLOR") == "" && e.Deps.Getenv("TERM") != "dumb"
		if wide, _, err := term.GetSize(int(f.Fd())); err == nil && !l.Wide {
			l.width = wide
		}
	}
	e.looks = &l
	return l
}

// ownIdentity is who has an identity of a cluster: whoever reads a table knows which cluster he asked.
var ownIdentity = lazyregexp.New(`^spiffe://[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/`)

// Cell is a value on one line.
func (l Look) Cell(v any) string {
	switch v := v.(type) {
	case nil:
		return Empty
	case time.Time:
		if !l.Wide {
			return plain.ShortFromNow(v.Sub(l.Now))
		}
	case Since:
		if age := l.Now.Sub(time.Time(v)); age >= time.Second {
			return plain.ShortRoughly(age)
		}
		return plain.ShortFromNow(time.Time(v).Sub(l.Now))
	case latestTold:
		at := time.Time(v)
		if age := l.Now.Sub(at); age >= time.Second && age < fsm.LastUseWithin {
			return "in the last " + plain.ShortRoughly(age)
		}
		return l.Cell(at)
	case string:
		if v == "" {
			return Empty
		}
		if !l.Wide {
			return ownIdentity.ReplaceAllString(v, "")
		}
	case Span:
		return v.Short()
	case Phrase:
		parts := make([]string, len(v))
		for i := range v {
			parts[i] = l.Cell(v[i])
		}
		return strings.Join(parts, " ")
	case Object:
		return Joined(len(v), func(i int) string { return v[i].Name + "=" + l.Cell(v[i].Value) })
	case []any:
		return Joined(len(v), func(i int) string { return l.Cell(v[i]) })
	}
	return fmt.Sprint(document.Plain(v))
}

// Empty is how an absent value looks; a blank cell would make columns unreadable for eyes and awk.
const Empty = "-"

func Joined(n int, part func(int) string) string {
	if n == 0 {
		return Empty
	}
	parts := make([]string, n)
	for i := range parts {
		parts[i] = part(i)
	}
	return strings.Join(parts, ",")
}

// Column of a table: its title, and what of a row stands in it.
type Column struct {
	Title string
	Value func(Object) any
}

// At is the column of one member, titled with its name.
func At(name string) Column {
	return As(strings.ReplaceAll(name, "_", " "), name)
}

// As is the column of one member with a title of its own.
func As(title, name string) Column {
	return Column{strings.ToUpper(title), func(o Object) any { return o.Get(name) }}
}

// ColumnsOf makes columns of member names.
func ColumnsOf(names ...string) []Column {
	columns := make([]Column, len(names))
	for i, n := range names {
		columns[i] = At(n)
	}
	return columns
}

// Layout is the columns of a table: those that fit a terminal, where only the last may be of any length, and those of -o wide.
type Layout struct {
	Brief, Wide []Column
	// KeepLast moves a row's last cell to a line of its own, if the terminal would cut nearly all of it.
	KeepLast bool
}

func (l Look) columns(of Layout) []Column {
	if l.Wide {
		return of.Wide
	}
	return of.Brief
}

// Table lays out rows; its columns keep the widths they have grown to, so that it can be printed page by page.
type Table struct {
	Look
	columns []Column
	Widths  []int
	headed  bool

	keepLast bool
}

func (l Look) Table(of Layout) *Table {
	t := l.TableOf(l.columns(of))
	t.keepLast = of.KeepLast
	return t
}

func (l Look) TableOf(columns []Column) *Table {
	return &Table{Look: l, columns: columns, Widths: make([]int, len(columns))}
}

// Add renders rows, with the header the first time.
func (t *Table) Add(rows []Object) string {
	var lines [][]string
	if !t.headed {
		t.headed = true
		lines = append(lines, t.line(func(c Column) string { return c.Title }))
		if !slices.ContainsFunc(rows, func(row Object) bool { return !t.endsBlank(row) }) && len(rows) > 0 {
			lines[0] = lines[0][:len(t.columns)-1]
		}
	}
	for _, row := range rows {
		line := t.line(func(c Column) string { return t.Cell(c.Value(row)) })
		if t.endsBlank(row) {
			line = line[:len(line)-1]
		}
		lines = append(lines, line)
	}
	var b strings.Builder
	for _, line := range lines {
		b.WriteString(t.row(line))
	}
	return b.String()
}

// minLastWidth is enough for an identity and a verb, as in "administrator/ada valid".
const minLastWidth = 24

// row renders one line, or two where Layout.KeepLast applies.
func (t *Table) row(line []string) string {
	if !t.keepLast || t.width == 0 {
		return t.padded(line)
	}
	last := len(line) - 1
	room := t.width
	for _, width := range t.Widths[:last] {
		room -= width + len(columnGap)
	}
	if room >= min(minLastWidth, utf8.RuneCountInString(line[last])) {
		return t.padded(line)
	}
	below := t.TableOf(t.columns[last:])
	below.Widths[0] = len(foldIndent) + t.Widths[last]
	return t.padded(line[:last]) + below.padded([]string{foldIndent + line[last]})
}

// Blank, as the value of a table's last column, leaves the cell out. The heading is left out too if the first page has no other value.
type Blank struct{}

func (t *Table) endsBlank(row Object) bool {
	if len(t.columns) == 0 {
		return false
	}
	_, blank := t.columns[len(t.columns)-1].Value(row).(Blank)
	return blank
}

func (t *Table) line(text func(Column) string) []string {
	line := make([]string, len(t.columns))
	for i, c := range t.columns {
		line[i] = quote.Line(text(c))
		t.Widths[i] = max(t.Widths[i], utf8.RuneCountInString(line[i]))
	}
	return line
}

// padded is a line of the table, cut where the terminal ends.
func (t *Table) padded(line []string) string {
	var b strings.Builder
	start, end := 0, 0
	for i, text := range line {
		if t.width > 0 && start+1 >= t.width {
			if end < t.width { // a column that is left out must not look like one that is not there
				return strings.TrimRight(b.String(), " ") + "…\n"
			}
			break
		}
		n := utf8.RuneCountInString(text)
		if t.width > 0 && start+n > t.width {
			text = string([]rune(text)[:t.width-start-1]) + "…"
		}
		b.WriteString(t.tinted(t.columns[i].Title, text) + strings.Repeat(" ", t.Widths[i]-n+2))
		start, end = start+t.Widths[i]+2, start+n
	}
	return strings.TrimRight(b.String(), " ") + "\n"
}

const red, yellow, plainColour = "\x1b[31m", "\x1b[33m", "\x1b[0m"

// colours of the states that somebody should look at. What is as it should be has none.
var colours = map[string]string{
	"compromised": red, "destroyed compromised": red, "unreachable": red, "revoked": red, "damaged": red,
	"suspended": yellow, "destroy-scheduled": yellow, "destroying": yellow, "sealed": yellow, "no lease": yellow, "draining": yellow, "drained": yellow, "removing": yellow, "held": yellow,
	"ended": yellow, "limit held": yellow, "locked down": yellow, "being destroyed": yellow, "duplicate compromised": red,
}

func (l Look) tinted(title, text string) string {
	first, _, _ := strings.Cut(text, ", ")
	c := colours[first]
	if strings.HasPrefix(first, advice.GoesOn) || strings.HasPrefix(first, "destruction held") {
		c = yellow
	} else if strings.HasPrefix(text, "destroyed, compromised") {
		c = red
	}
	if l.colour && c != "" && (title == "STATE" || title == "STANDING") {
		return c + text + plainColour
	}
	return text
}

// describe renders an object for reading: a line for each plain member, then a table for each list of objects.
func (l Look) describe(o Object, tables map[string]Layout) string {
	var lines, below strings.Builder
	width := 0
	for _, m := range o {
		if _, isTable := RowsOf(m.Value); !isTable {
			width = max(width, len(m.Name))
		}
	}
	for _, m := range o {
		rows, isTable := RowsOf(m.Value)
		if !isTable {
			text := quote.Line(l.Cell(m.Value))
			if f, ok := fsm.ParseFingerprint(text); ok { // people compare it
				text = f.Spoken("\n" + strings.Repeat(" ", width+2))
			}
			fmt.Fprintf(&lines, "%-*s  %s\n", width, m.Name, l.tinted(strings.ToUpper(m.Name), text))
			continue
		}
		l, columns := l, l.columns(tables[m.Name])
		if columns == nil {
			l.width = 0 // it may have hashes that people compare
			for _, m := range rows[0] {
				columns = append(columns, At(m.Name))
			}
			columns = l.filled(columns, rows)
		} else if !l.Wide {
			columns = l.filled(columns, rows)
		}
		below.WriteString("\n" + l.TableOf(columns).Add(rows))
	}
	return lines.String() + below.String()
}

// RowsOf returns the objects of a list that is not empty and holds only objects.
func RowsOf(v any) ([]Object, bool) {
	list, ok := v.([]any)
	if !ok || len(list) == 0 {
		return nil, false
	}
	rows := make([]Object, len(list))
	for i, item := range list {
		if rows[i], ok = item.(Object); !ok {
			return nil, false
		}
	}
	return rows, true
}

// filled are the columns in which some row has something.
func (l Look) filled(columns []Column, rows []Object) []Column {
	return slices.DeleteFunc(slices.Clone(columns), func(c Column) bool {
		return !slices.ContainsFunc(rows, func(row Object) bool { return l.Cell(c.Value(row)) != Empty })
	})
}

// Since is a time that is shown as an age.
type Since time.Time

// latestTold is the time of a use after which there may have been others that no node has told of yet.
type latestTold time.Time

// Phrase is words and values that read as one.
type Phrase []any

// Who writes an identity as grants do: a user by name, and anyone else with their role or authority.
func Who(name string) func(Object) any {
	return func(o Object) any {
		identity := TextOf(o.Get(name))
		if local := ownIdentity.ReplaceAllString(identity, ""); local != identity {
			return string(fsm.ShortName(local))
		}
		return identity
	}
}

// TextOf of a member that is one, or is not there.
func TextOf(v any) string {
	s, _ := v.(string)
	return s
}
