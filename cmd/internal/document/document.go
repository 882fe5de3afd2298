// Package document has the values that commands print, for code that must not depend on the command line.
package document

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/vault/quote"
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

// MarshalJSON keeps the order.
func (o Object) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	b.WriteByte('{')
	for i, m := range o {
		if i > 0 {
			b.WriteByte(',')
		}
		name, err := Encode(m.Name)
		if err != nil {
			return nil, err
		}
		value, err := Encode(Plain(m.Value))
		if err != nil {
			return nil, err
		}
		b.Write(name)
		b.WriteByte(':')
		b.Write(value)
	}
	b.WriteByte('}')
	return b.Bytes(), nil
}

// Encode is JSON without the escapes meant for HTML, which only make texts hard to read.
func Encode(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, fmt.Errorf("encoding JSON: %w", err)
	}
	return bytes.TrimRight(b.Bytes(), "\n"), nil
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
