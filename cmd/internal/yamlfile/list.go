package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"

	"github.com/conclave-vault/conclave/internal/textfile"
)

const (
	// partBytes is the size after which a part of a long list ends.
	partBytes = 2 << 20
	// maxListValues bounds the names and values of all parts together. Decoded, they take far less memory than as a tree.
	maxListValues = 6_000_000
)

// DecodeList is a strict Decode for a file whose only member is a list with the given name. list returns that member of a T.
// A file with too many values for one tree is read in parts. In such a file an alias can only refer to an anchor in its own part.
func DecodeList[T, Item any](file []byte, name string, into *T, list func(*T) *[]Item) error {
	err := Decode(file, into, Options{})
	if !errors.Is(err, errValues) {
		return err
	}
	if parts := split(textfile.Unmarked(file), name, partBytes); parts.cuts != nil {
		return decodeParts(parts, list(into), list)
	}
	return err
}

func decodeParts[T, Item any](p parts, all *[]Item, list func(*T) *[]Item) error {
	total := expansion{most: maxListValues}
	// The parts are joined once, at the end. A growing list would ask for ever larger blocks, none of which fits where an earlier one was.
	decoded, items := [][]Item{*all}, len(*all)
	for i := range len(p.cuts) - 1 {
		top, err := Parse(p.document(i))
		if errors.Is(err, ErrDocuments) || errors.Is(err, errValues) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w (a file of this size is read in parts; split it if it uses aliases)", err)
		}
		var part T
		if err = total.add(top); err == nil {
			err = decodeTree(top, &part, Options{})
		}
		if err != nil {
			return err
		}
		if items += len(*list(&part)); items > maxList {
			return fmt.Errorf("a list has at most %d items; split the file", maxList)
		}
		decoded = append(decoded, *list(&part))
	}
	*all = slices.Concat(decoded...)
	return nil
}

// parts is a list that is cut between items.
type parts struct {
	text       []byte
	cuts       []int  // offsets of the first part, and of the end of each; nil if the file has another form
	head, tail string // make a document of a part
}

// document returns a part as a file of its own, in which its lines keep their numbers.
func (p parts) document(i int) []byte {
	lines := bytes.Count(p.text[:p.cuts[i]], []byte("\n"))
	part := p.text[p.cuts[i]:p.cuts[i+1]]
	if at := bytes.IndexByte(part, ','); p.tail != "" && i > 0 { // in JSON, the separator from the part before
		part = slices.Concat(part[:at], part[at+1:])
	}
	return slices.Concat([]byte(p.head), bytes.Repeat([]byte("\n"), lines), part, []byte(p.tail))
}

// split cuts a JSON list, or a YAML list in block style, after about every size bytes.
// A cut inside a quoted text or brackets leaves the part before it unclosed, so it causes an error and never a misreading.
func split(text []byte, name string, size int) parts {
	if json.Valid(text) {
		return parts{text, cutJSON(text, name, size), `{"` + name + `":[`, "]}"}
	}
	// A comment ends at any of YAML's line breaks. If it ran on to the next LF, the items before that would be in no part.
	const comments = `(?:[ \t]*(?:#[^\n\r\x{85}\x{2028}\x{2029}]*)?\r?\n)`
	start := regexp.MustCompile(`^` + comments + `*(?:---` + comments + `+)?` + regexp.QuoteMeta(name) + `:` + comments + `+( *- )`)
	found := start.FindSubmatchIndex(text)
	if found == nil {
		return parts{}
	}
	item, cuts := append([]byte("\n"), text[found[2]:found[3]]...), []int{found[2]}
	for at := found[2] + size; at < len(text); at += size {
		next := bytes.Index(text[at:], item)
		if next < 0 {
			break
		}
		at += next + 1
		cuts = append(cuts, at)
	}
	return parts{text, append(cuts, len(text)), name + ":", ""}
}

func cutJSON(text []byte, name string, size int) []int {
	d := json.NewDecoder(bytes.NewReader(text))
	follows := func(tokens ...json.Token) bool {
		return !slices.ContainsFunc(tokens, func(want json.Token) bool { got, err := d.Token(); return err != nil || got != want })
	}
	if !follows(json.Delim('{'), name, json.Delim('[')) {
		return nil
	}
	cuts := []int{int(d.InputOffset())}
	for item := new(json.RawMessage); d.More() && d.Decode(item) == nil; {
		if end := int(d.InputOffset()); end-cuts[len(cuts)-1] >= size || !d.More() {
			cuts = append(cuts, end)
		}
	}
	if !follows(json.Delim(']'), json.Delim('}')) {
		return nil
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil
	}
	return cuts
}
