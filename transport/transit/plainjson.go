package transit

import (
	"encoding/json"
	"strings"
)

// Nearly every request is an object of base64 strings, numbers and booleans, or has a batch of such objects. encoding/json takes several
// times as long to read one as the node takes to encrypt it, so this file reads that subset, and leaves all else to encoding/json.
// FuzzPlainJSON compares the two.

// field is a member of an object. text is its value as params.text returns it.
type field struct {
	name, text string
	form       jsonForm
}

type jsonForm uint8

const (
	formString jsonForm = iota
	formNumber
	formBool
)

// value is what encoding/json would have decoded.
func (f field) value() any {
	switch f.form {
	case formNumber:
		return json.Number(f.text)
	case formBool:
		return f.text == "true"
	}
	return f.text
}

// plainItems is the value of batch_input.
type plainItems []params

// maxPlainFields bounds an item, whose fields are searched one by one.
const maxPlainFields = 8

// readPlain reads an object of the subset; false if the text is anything else.
func readPlain(text string, room *scratch) (values map[string]any, ok bool) {
	s := scanner{text}
	values = map[string]any{} // as encoding/json has an object
	ok = s.object(func(name string) bool {
		if name == "batch_input" {
			items, ok := s.items(room)
			values[name] = items
			return ok
		}
		f, ok := s.scalar()
		values[name] = f.value()
		return ok
	})
	return values, ok && s.next() == 0 && s.rest == ""
}

type scanner struct{ rest string }

// next skips white space, and returns the byte that follows; 0 at the end.
func (s *scanner) next() byte {
	for ; s.rest != ""; s.rest = s.rest[1:] {
		if c := s.rest[0]; c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return c
		}
	}
	return 0
}

func (s *scanner) take(c byte) bool {
	if s.next() != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

// object has value read the value of each name. The subset has no empty object.
func (s *scanner) object(value func(name string) bool) bool {
	for more := s.take('{'); more; more = s.take(',') {
		if name, ok := s.quoted(); !ok || !s.take(':') || !value(name) {
			return false
		}
		if s.take('}') {
			return true
		}
	}
	return false
}

func (s *scanner) items(room *scratch) (plainItems, bool) {
	expected := min(strings.Count(s.rest, "{"), maxBatch)
	items, fields := room.items.take(expected), room.fields.take(expected)
	for more := s.take('['); more && len(items) < maxBatch; more = s.take(',') {
		from := len(fields)
		whole := s.object(func(name string) bool {
			f, ok := s.scalar()
			f.name = name
			fields = append(fields, f)
			return ok && len(fields)-from <= maxPlainFields
		})
		if !whole {
			break
		}
		if items = append(items, params{fields: fields[from:]}); s.take(']') {
			return items, true
		}
	}
	return nil, false
}

// scalar reads a string, a boolean, or a whole number without a sign.
func (s *scanner) scalar() (f field, ok bool) {
	switch c := s.next(); {
	case c == '"':
		f.text, ok = s.quoted()
		return f, ok
	case strings.HasPrefix(s.rest, "true"):
		f = field{text: "true", form: formBool}
	case strings.HasPrefix(s.rest, "false"):
		f = field{text: "false", form: formBool}
	case c == '0':
		f = field{text: "0", form: formNumber}
	default:
		f = field{text: s.rest[:len(s.rest)-len(strings.TrimLeft(s.rest, "0123456789"))], form: formNumber}
	}
	s.rest = s.rest[len(f.text):]
	return f, f.text != ""
}

// quoted reads a string of ASCII without control characters and escapes.
func (s *scanner) quoted() (string, bool) {
	if !s.take('"') {
		return "", false
	}
	end := strings.IndexByte(s.rest, '"')
	if end < 0 {
		return "", false
	}
	text := s.rest[:end]
	s.rest = s.rest[end+1:]
	return text, strings.IndexByte(text, '\\') < 0 && printable(text)
}

// printable reports whether every byte is from 0x20 to 0x7f. It looks at eight at a time: a byte outside has its top bit set, either as
// it is or after 0x20 is taken from it.
func printable(s string) bool {
	var bits uint64
	for ; len(s) >= 8; s = s[8:] {
		w := uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
			uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
		bits |= w | (w - 0x2020202020202020)
	}
	for i := range len(s) {
		bits |= uint64(s[i] | (s[i] - 0x20))
	}
	return bits&0x8080808080808080 == 0
}
