// Package yamlfile reads the YAML and JSON files that users write: settings, keys, classes and compliance profiles.
// It refuses what YAML would silently read as something else, and its errors name lines and never Go types.
package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// maxValues bounds memory: each name and value takes about 200 bytes, however short it is. DecodeList reads longer lists in parts.
const maxValues = 2_000_000

// maxExpanded bounds the text of a file in which every alias is written out.
const maxExpanded = 64 << 20

// longTagPrefix finds a %TAG directive whose prefix, which is copied into every value that uses it, is longer than any real one.
var longTagPrefix = lazyregexp.New(`%TAG[ \t]+\S+[ \t]+\S{128}`)

// unquoted finds a value such as @group or *.example.com, and badStart matches what the parser, which has no typed errors, says of it.
var (
	unquoted = lazyregexp.New(`(?m)^[^#\n]*?(?:[:-] +|[\[,] *)([@*][^\s,\]}]*)`)
	badStart = lazyregexp.New(`cannot start any token|expected alphabetic or numeric character|unknown anchor`)
)

// ErrDocuments is returned for a file with several YAML documents.
var ErrDocuments = errors.New("the file has more than one document")

var errValues = fmt.Errorf("the file has more than %d names and values; split it", maxValues)

// TooLarge reports whether a file was refused because it has too many values for one tree. DecodeList may still read it.
func TooLarge(err error) bool { return errors.Is(err, errValues) }

// Parse returns the top value of a file in UTF-8 or UTF-16, or nil if it has none. Valid JSON is parsed as JSON.
func Parse(file []byte) (*yaml.Node, error) {
	text := textfile.Unmarked(file)
	if !utf8.Valid(text) {
		return nil, errors.New("the file is not UTF-8 text; save it as UTF-8")
	}
	if json.Valid(text) { // Valid also bounds the depth
		p := jsonParser{tokens: json.NewDecoder(bytes.NewReader(text)), text: text, line: 1}
		p.tokens.UseNumber()
		return p.value()
	}
	if countValues(text) > maxValues {
		return nil, errValues
	}
	if longTagPrefix.Match(text) {
		return nil, errors.New("the prefix of a %TAG directive is too long")
	}
	var doc yaml.Node
	documents := yaml.NewDecoder(bytes.NewReader(text))
	if err := documents.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		if found := unquoted.FindSubmatch(text); found != nil && badStart.MatchString(err.Error()) {
			err = fmt.Errorf("%w; a value that begins with @ or * needs quotes, as in %.80q", err, found[1])
		}
		return nil, WithOddSpace(text, withTab(text, err))
	}
	if !errors.Is(documents.Decode(new(yaml.Node)), io.EOF) {
		return nil, WithOddSpace(text, ErrDocuments)
	}
	for _, top := range doc.Content {
		if top.ShortTag() != nullTag {
			return top, (&expansion{most: maxValues}).add(top)
		}
	}
	return nil, nil
}

// expansion measures a tree as if its aliases were written out. It stops at the limits, so its work is bounded too.
type expansion struct{ most, values, bytes, depth int }

func (e *expansion) add(n *yaml.Node) error {
	const maxDepth = 20_000 // above the parser's own limit, so only an alias inside its own anchor reaches it
	n = cmp.Or(n.Alias, n)
	e.values, e.bytes, e.depth = e.values+1, e.bytes+len(n.Value), e.depth+1
	if e.values > e.most || e.bytes > maxExpanded || e.depth > maxDepth {
		return fmt.Errorf("line %d: the file is too large with its aliases expanded; split it", n.Line)
	}
	for _, child := range n.Content {
		if err := e.add(child); err != nil {
			return err
		}
	}
	e.depth--
	return nil
}

// countValues estimates from the punctuation how many nodes, comments, tags and anchors the YAML parser would allocate.
func countValues(text []byte) (n int) {
	for i, c := range text {
		switch {
		case c == ',' || c == ':' || c == '?':
			n += 2
		case c == '#' || c == '!' || c == '&' || c == '[' || c == '{':
			n++
		case c == '-' && i+1 < len(text) && (text[i+1] <= ' ' || text[i+1] >= utf8.RuneSelf):
			n++
		}
	}
	return n
}

// jsonParser builds YAML nodes from JSON, whose escapes the YAML parser does not all know.
type jsonParser struct {
	tokens             *json.Decoder
	text               []byte
	read, line, values int
}

func (p *jsonParser) value() (*yaml.Node, error) {
	token, err := p.tokens.Token()
	if err != nil {
		return nil, err
	}
	if p.values++; p.values > maxValues {
		return nil, errValues
	}
	end := int(p.tokens.InputOffset())
	p.line, p.read = p.line+bytes.Count(p.text[p.read:end], []byte("\n")), end
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: p.line}
	switch token := token.(type) {
	case nil:
		n.Value = "null"
	case string:
		n.Tag, n.Style, n.Value = "!!str", yaml.DoubleQuotedStyle, token
	case json.Delim:
		if n.Kind = yaml.SequenceNode; token == '{' {
			n.Kind = yaml.MappingNode
		}
		for p.tokens.More() {
			child, err := p.value()
			if err != nil {
				return nil, err
			}
			n.Content = append(n.Content, child)
		}
		_, err = p.tokens.Token() // the closing bracket
	default:
		n.Value = fmt.Sprint(token)
	}
	return n, err
}
