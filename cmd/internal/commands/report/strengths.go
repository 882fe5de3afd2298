package report

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/kind"
)

//go:embed strengths.json
var builtIn []byte

// maxStrengthsBytes is a hundred times the built-in table.
const maxStrengthsBytes = 1 << 20

// Strengths says how strong algorithms are, and until when they may be used.
type Strengths struct {
	Title      string     `json:"title"`
	Checked    Date       `json:"checked"` // when somebody last compared it with its sources
	Sources    []Source   `json:"sources"`
	Algorithms []Strength `json:"algorithms"`

	SHA256 string `json:"-"` // of the file, in hex: a report names the table that it judged by
}

// Source is a publication that the table rests on.
type Source struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	Draft bool   `json:"draft"`
	Note  string `json:"note"`
}

// Strength is one algorithm's row. Its dates are about making new protection: what was protected before may usually still be verified and decrypted.
type Strength struct {
	Algorithm       string   `json:"algorithm"`
	Bits            int      `json:"bits"` // security strength against a classical computer
	Approved        bool     `json:"approved"`
	QuantumSafe     bool     `json:"quantum_safe"`
	DeprecatedAfter Date     `json:"deprecated_after"`
	DisallowedAfter Date     `json:"disallowed_after"`
	Successor       string   `json:"successor"` // the post-quantum algorithm for the same use; empty: it needs none
	Sources         []string `json:"sources"`   // ids
	Note            string   `json:"note"`
}

// Date is a day in UTC, such as 2030-12-31. Empty: there is none.
type Date string

// End is the first moment after the day; zero if there is no date.
func (d Date) End() time.Time {
	day, err := time.Parse(time.DateOnly, string(d))
	if err != nil {
		return time.Time{}
	}
	return day.AddDate(0, 0, 1)
}

func (d Date) valid() bool { return d == "" || !d.End().IsZero() }

func (d Date) over(at time.Time) bool { return d != "" && !at.Before(d.End()) }

// Status is what an algorithm is at some time. The first three are the words of NIST SP 800-131A.
type Status string

// The statuses.
const (
	Acceptable  Status = "acceptable"
	Deprecated  Status = "deprecated" // may be used by who accepts the risk
	Disallowed  Status = "disallowed" // may make no new protection
	NotApproved Status = "not-approved"
	Unrated     Status = "unrated" // the table has no row for it
)

// Status says what the algorithm is at a time.
func (s Strength) Status(at time.Time) Status {
	switch {
	case s.Bits == 0:
		return Unrated
	case s.DisallowedAfter.over(at):
		return Disallowed
	case !s.Approved:
		return NotApproved
	case s.DeprecatedAfter.over(at):
		return Deprecated
	}
	return Acceptable
}

// Of returns an algorithm's row. Where there is none, its status is Unrated.
func (t *Strengths) Of(algorithm string) Strength {
	if i := slices.IndexFunc(t.Algorithms, func(s Strength) bool { return s.Algorithm == algorithm }); i >= 0 {
		return t.Algorithms[i]
	}
	return Strength{Algorithm: algorithm}
}

// StrengthsFlag gives a command the flag --strengths, and returns what loads the table.
func StrengthsFlag(c *cobra.Command) func() (*Strengths, error) {
	file := c.Flags().String("strengths", "", "`file` with your own table of strengths and dates; conclave report strengths -o json prints one to start from")
	return func() (*Strengths, error) { return LoadStrengths(*file) }
}

// LoadStrengths reads a table from a file; without a name, the built-in one.
func LoadStrengths(file string) (*Strengths, error) {
	if file == "" {
		return parseStrengths(builtIn)
	}
	t, err := readStrengths(file)
	if err != nil {
		return nil, badArgument(fmt.Sprintf("the table of strengths %s: %v", file, err), "conclave report strengths -o json   (prints one to start from)")
	}
	return t, nil
}

func readStrengths(file string) (*Strengths, error) {
	text, err := textfile.Read(file, maxStrengthsBytes)
	if err != nil {
		return nil, err
	}
	return parseStrengths(text)
}

// parseStrengths is strict: a misspelt "disallowed_after" would make an algorithm acceptable for ever.
func parseStrengths(text []byte) (*Strengths, error) {
	if len(text) > maxStrengthsBytes {
		return nil, errors.New("it is larger than 1 MiB")
	}
	t := &Strengths{SHA256: fmt.Sprintf("%x", sha256.Sum256(text))}
	d := json.NewDecoder(bytes.NewReader(textfile.Unmarked(text)))
	d.DisallowUnknownFields()
	if err := d.Decode(t); err != nil {
		return nil, textfile.JSONError(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data follows the table")
	}
	if t.Title == "" || len(t.Algorithms) == 0 || t.Checked == "" || !t.Checked.valid() {
		return nil, errors.New(`it needs a "title", "algorithms", and a date like 2026-12-31 in "checked"`)
	}
	seen, sources := map[string]bool{}, map[string]bool{}
	for _, s := range t.Sources {
		sources[s.ID] = true
	}
	for _, s := range t.Algorithms {
		problem := ""
		switch {
		case s.Algorithm == "" || s.Bits <= 0:
			problem = `needs "algorithm" and "bits"`
		case seen[s.Algorithm]:
			problem = "is there twice"
		case !s.DeprecatedAfter.valid() || !s.DisallowedAfter.valid():
			problem = "has a date that is not written like 2030-12-31"
		case s.DisallowedAfter != "" && s.DisallowedAfter < s.DeprecatedAfter:
			problem = "is disallowed before it is deprecated"
		case slices.ContainsFunc(s.Sources, func(id string) bool { return !sources[id] }):
			problem = `names a source that is not in "sources"`
		}
		if problem != "" {
			return nil, fmt.Errorf("the row %.60q %s", s.Algorithm, problem)
		}
		seen[s.Algorithm] = true
	}
	return t, nil
}

// Columns are those that people see.
func (*Strengths) Columns() map[string][]string {
	return map[string][]string{"algorithms": {"algorithm", "bits", "approved", "quantum_safe", "deprecated_after", "disallowed_after", "successor"}}
}

func strengthsCommand(env *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "strengths", Short: "Show the security strengths and dates that reports use to rate algorithms", Args: cobra.NoArgs,
		Long: "Show the table of security strengths and its sources. No cluster is needed. To use other dates, save the table with -o " +
			"json, edit it, and pass it to a report with --strengths.",
		Example: "  conclave report strengths -o json > ours.json",
	}
	load := StrengthsFlag(c)
	c.RunE = func(*cobra.Command, []string) error {
		t, err := load()
		if err != nil {
			return err
		}
		return env.Print(t)
	}
	return c
}

func badArgument(why, try string) error {
	return kind.New(kind.InvalidArgument, why, map[string]string{kind.MetaTry: try})
}
