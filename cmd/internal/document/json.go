package document

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"
)

// MarshalJSON keeps the order.
func (o Object) MarshalJSON() ([]byte, error) { return Encode(o) }

// Encode is JSON without the escapes meant for HTML, which only make texts hard to read.
func Encode(v any) ([]byte, error) {
	var e encoder
	e.leaves = json.NewEncoder(&e.Buffer)
	e.leaves.SetEscapeHTML(false)
	if e.write(v); e.err != nil {
		return nil, fmt.Errorf("encoding JSON: %w", e.err)
	}
	return e.Bytes(), nil
}

// encoder writes a tree in one pass. The library would scan the result of MarshalJSON again at every level.
type encoder struct {
	bytes.Buffer
	leaves *json.Encoder
	err    error
}

func (e *encoder) write(v any) {
	if text, is := v.(string); is && e.writePlain(text) {
		return
	}
	if o, is := v.(Object); is {
		e.enclose('{', '}', len(o), func(i int) {
			if !e.writePlain(o[i].Name) {
				e.write(o[i].Name)
			}
			e.WriteByte(':')
			e.write(o[i].Value)
		})
	} else if list, _ := v.([]any); list != nil {
		e.enclose('[', ']', len(list), func(i int) { e.write(list[i]) })
	} else if err := e.leaves.Encode(Plain(v)); err != nil {
		e.err = err
	} else {
		e.Truncate(e.Len() - len("\n"))
	}
}

// writePlain writes a text if it needs no escapes, which saves a call of the library for most names and values.
func (e *encoder) writePlain(text string) (written bool) {
	for _, c := range []byte(text) {
		if c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	e.WriteByte('"')
	e.WriteString(text)
	e.WriteByte('"')
	return true
}

func (e *encoder) enclose(open, end byte, n int, element func(int)) {
	e.WriteByte(open)
	for i := range n {
		if i > 0 {
			e.WriteByte(',')
		}
		element(i)
	}
	e.WriteByte(end)
}

// Of returns the JSON form of any value as a tree of the values that an Object holds. JSON has no times, so a string that is
// written exactly like one becomes one.
func Of(v any) (any, error) {
	text, err := Encode(v)
	if err != nil {
		return nil, err
	}
	s := splitter{rest: string(text)}
	tree := s.value()
	return tree, s.err
}

// splitter takes apart the output of Encode, which is valid and has no white space. It must get no other input.
// The library's only reader that keeps the order of members, Decoder.Token, takes most of the time of a long report.
type splitter struct {
	rest string
	err  error
}

func (s *splitter) skip(token string) (found bool) {
	s.rest, found = strings.CutPrefix(s.rest, token)
	return found
}

func (s *splitter) value() any {
	switch {
	case s.rest[0] == '"':
		return timeOrText(s.text())
	case s.skip("{"):
		o := Object{}
		for ; !s.skip("}"); s.skip(",") {
			name := s.text()
			s.skip(":")
			o = append(o, Member{name, s.value()})
		}
		return o
	case s.skip("["):
		list := []any{}
		for ; !s.skip("]"); s.skip(",") {
			list = append(list, s.value())
		}
		return list
	case s.skip("null"):
		return nil
	case s.skip("true"):
		return true
	case s.skip("false"):
		return false
	}
	number := s.rest
	s.rest = strings.TrimLeft(s.rest, "0123456789+-.eE")
	return json.Number(number[:len(number)-len(s.rest)])
}

func (s *splitter) text() string {
	end, literal := 1, true
	for ; s.rest[end] != '"'; end++ {
		if s.rest[end] == '\\' {
			end, literal = end+1, false
		}
	}
	quoted := s.rest[:end+1]
	if s.rest = s.rest[end+1:]; literal && utf8.ValidString(quoted) {
		return quoted[1:end]
	}
	var text string
	s.err = errors.Join(s.err, json.Unmarshal([]byte(quoted), &text))
	return text
}

func timeOrText(text string) any {
	if date := len(time.DateOnly); len(text) > date && text[date] == 'T' { // a failed Parse is slow
		if at, err := time.Parse(time.RFC3339Nano, text); err == nil && at.Format(time.RFC3339Nano) == text {
			return at
		}
	}
	return text
}
