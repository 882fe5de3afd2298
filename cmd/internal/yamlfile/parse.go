// Package yamlfile reads the YAML and JSON files that users write: settings, keys, classes and compliance profiles.
// It refuses what YAML would silently read as something else, and its errors name lines and never Go types.
package yamlfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"gopkg.in/yaml.v3"

	"github.com/conclave-vault/conclave/vault/textfile"
)

// maxValues bounds memory: each name and value takes about 200 bytes, however short it is. 100,000 keys have about 3 million.
const maxValues = 4_000_000

// ErrDocuments is returned for a file with several YAML documents.
var ErrDocuments = errors.New("the file has more than one document")

var errValues = fmt.Errorf("the file has more than %d names and values; split it", maxValues)

// Parse returns the top value of a file in UTF-8 or UTF-16, or nil if it has none. Valid JSON is parsed as JSON.
func Parse(file []byte) (*yaml.Node, error) {
	text := textfile.Unmarked(file)
	if utf8.Valid(text) && json.Valid(text) { // Valid also bounds the depth
		p := jsonParser{tokens: json.NewDecoder(bytes.NewReader(text)), text: text, line: 1}
		p.tokens.UseNumber()
		return p.value()
	}
	if countValues(text) > maxValues {
		return nil, errValues
	}
	var doc yaml.Node
	documents := yaml.NewDecoder(bytes.NewReader(text))
	if err := documents.Decode(&doc); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if !errors.Is(documents.Decode(new(yaml.Node)), io.EOF) {
		return nil, ErrDocuments
	}
	for _, top := range doc.Content {
		if top.ShortTag() != nullTag {
			return top, nil
		}
	}
	return nil, nil
}

// countValues estimates from the punctuation how many nodes the YAML parser would allocate.
func countValues(text []byte) (n int) {
	for i, c := range text {
		switch {
		case c == ',' || c == ':' || c == '?':
			n += 2
		case c == '[' || c == '{' || c == '-' && i+1 < len(text) && (text[i+1] <= ' ' || text[i+1] >= utf8.RuneSelf):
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
