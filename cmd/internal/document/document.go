// Package document has the values that commands print, for code that must not depend on the command line.
package document

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Object is a JSON object whose members keep their order. Values are object, []any, string, bool, integers, json.Number,
// time.Time, span or nil.
type Object []Member

// Member is a name with its value.
type Member = struct {
	Name  string
	Value any
}

// Span is a duration, which programs read as Go writes it (720h0m0s), and people in the way in which they write it (30d).
type Span time.Duration

// MarshalText implements encoding.TextMarshaler.
func (s Span) MarshalText() ([]byte, error) { return []byte(time.Duration(s).String()), nil }

// Short is the form for people.
func (s Span) Short() string { return plain.ShortDuration(time.Duration(s)) }

// Plain is a value as programs read it.
func Plain(v any) any {
	switch v := v.(type) {
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case Span:
		return time.Duration(v).String()
	}
	return v
}

// Get returns a member's value; nil if there is none.
func (o Object) Get(name string) any {
	for _, m := range o {
		if m.Name == name {
			return m.Value
		}
	}
	return nil
}

// Without returns o without the named members.
func (o Object) Without(names ...string) Object {
	return slices.DeleteFunc(slices.Clone(o), func(m Member) bool { return slices.Contains(names, m.Name) })
}

// With returns o with one more member at its end.
func (o Object) With(name string, value any) Object {
	return append(slices.Clip(o), Member{name, value})
}

// Set returns o with another value for a member that it has.
func (o Object) Set(name string, value any) Object {
	o = slices.Clone(o)
	o[slices.IndexFunc(o, func(m Member) bool { return m.Name == name })].Value = value
	return o
}

// OneLine joins the lines of a text, and makes them safe for a terminal.
func OneLine(text string) string {
	var parts []string
	for line := range strings.Lines(text) {
		if line = quote.Line(line); line != "" {
			parts = append(parts, line)
		}
	}
	return strings.Join(parts, "; ")
}
