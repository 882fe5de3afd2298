// Package listflag is the one type of every flag that takes a list. A list often comes from "$(cat FILE)", and pflag's own
// StringSlice silently drops every line after the first.
package listflag

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/spf13/pflag"
)

// Var defines a repeatable flag whose items are separated by commas or line ends. See Split.
func Var(flags *pflag.FlagSet, into *[]string, name, usage string) {
	flags.Var(&list{into: into, split: Split, kind: "stringSlice"}, name, usage)
}

// LinesVar defines a repeatable flag whose items may contain commas, so that only line ends separate them.
func LinesVar(flags *pflag.FlagSet, into *[]string, name, usage string) {
	flags.Var(&list{into: into, split: lines, kind: "stringArray"}, name, usage)
}

// NotEmpty refuses an empty list in any of the named flags, for lists that narrow what a command does. An empty file or an unset
// variable would otherwise lift the condition.
func NotEmpty(flags *pflag.FlagSet, names ...string) error {
	for _, name := range names {
		if l, ok := flags.Lookup(name).Value.(*list); ok && l.given && len(*l.into) == 0 {
			return fmt.Errorf("--%s is empty; omit the flag if you want no condition", name)
		}
	}
	return nil
}

// Split returns the items of a list. Commas and line ends separate them, and an item in double quotes may contain both (RFC 4180).
// Blanks around an unquoted item, empty items and byte-order marks are ignored.
func Split(text string) ([]string, error) {
	text, err := normalised(text)
	if err != nil {
		return nil, err
	}
	rows := strings.Split(text, "\n")
	reader := csv.NewReader(strings.NewReader(text))
	reader.FieldsPerRecord, reader.TrimLeadingSpace = -1, true
	var items []string
	for {
		record, err := reader.Read()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf(`%w; put an item with a comma or a quote in double quotes, and write its own quotes twice`, err)
		}
		for i, item := range record {
			if line, column := reader.FieldPos(i); !strings.HasPrefix(rows[line-1][min(column-1, len(rows[line-1])):], `"`) {
				item = strings.TrimSpace(item)
			}
			if item != "" {
				items = append(items, item)
			}
		}
	}
	if len(items) == 0 && strings.TrimSpace(text) != "" {
		return nil, errors.New("the list has separators but no item; is a variable not set?")
	}
	return items, nil
}

// lines returns the lines of a text that are not blank. A text without a line end or a byte-order mark is one item, unchanged.
func lines(text string) ([]string, error) {
	if !strings.ContainsAny(text, "\r\n"+byteOrderMark) {
		return []string{text}, nil
	}
	text, err := normalised(text)
	if err != nil {
		return nil, err
	}
	var items []string
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			items = append(items, line)
		}
	}
	if len(items) == 0 {
		return []string{""}, nil // judged like any other empty value
	}
	return items, nil
}

const byteOrderMark = "\ufeff"

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", byteOrderMark, "")

// normalised returns the text with LF as its only line end. UTF-16 cannot be recovered, because a shell drops its zero bytes.
func normalised(text string) (string, error) {
	if !utf8.ValidString(text) {
		return "", errors.New("the list is not UTF-8; convert a file saved as UTF-16 with: iconv -f UTF-16 -t UTF-8 FILE")
	}
	return lineEnds.Replace(text), nil
}

// list implements pflag.Value and pflag.SliceValue.
type list struct {
	into  *[]string
	split func(string) ([]string, error)
	kind  string // pflag's name of the type, from which it and cobra derive help and completion
	given bool
}

func (l *list) Set(text string) error {
	items, err := l.split(text)
	if err != nil {
		return err
	}
	if !l.given {
		*l.into, l.given = []string{}, true
	}
	*l.into = append(*l.into, items...)
	return nil
}

func (l *list) String() string { return strings.Join(*l.into, ",") }

func (l *list) Type() string { return l.kind }

func (l *list) GetSlice() []string { return append([]string{}, *l.into...) }

func (l *list) Append(item string) error {
	*l.into = append(*l.into, item)
	return nil
}

func (l *list) Replace(items []string) error {
	*l.into = items
	return nil
}
