package ethereum

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/textfile"
)

const (
	// MaxData bounds calldata and plain messages, in bytes. Nodes of the chain do not relay larger transactions.
	MaxData = 128 << 10
	// MaxJSON bounds a transaction or typed message, in bytes. It fits MaxData in hex twice, since some clients send it as both data
	// and input.
	MaxJSON = 4*MaxData + 64<<10

	maxDepth  = 16   // of arrays and objects
	maxValues = 8192 // in one document
)

// value is a JSON value that knows its place in the document, for errors. encoding/json's structs would match names in any case and
// let a repeated name win silently, so two programs could read different transactions from one text.
type value struct {
	field   string
	token   json.Token // a string, json.Number or bool, the opening json.Delim, or nil for null and for an absent member
	items   []value
	members map[string]value
}

// parseJSON reads one document, whose name is used in errors about the whole of it.
func parseJSON(name string, text []byte) (value, error) {
	if len(text) > MaxJSON {
		return value{}, invalid(name, "it has %d bytes; the limit is %d", len(text), MaxJSON)
	}
	if text = textfile.Unmarked(text); !utf8.Valid(text) {
		return value{}, invalid(name, "it is not UTF-8")
	}
	p := parser{Decoder: json.NewDecoder(bytes.NewReader(text)), name: name}
	p.UseNumber()
	v, err := p.value("", 0)
	if err != nil {
		return value{}, err
	}
	if _, err := p.Token(); !errors.Is(err, io.EOF) {
		return value{}, invalid(name, "more text follows the JSON value")
	}
	if v.token != json.Delim('{') && !v.isString() {
		return value{}, invalid(name, "it must be a JSON object")
	}
	return v, nil
}

type parser struct {
	*json.Decoder
	name   string
	values int
}

func (p *parser) next() (json.Token, error) {
	token, err := p.Token()
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, invalid(p.name, "it is not valid JSON near byte %d: %v", p.InputOffset(), err)
	}
	return token, nil
}

func (p *parser) value(field string, depth int) (v value, err error) {
	if p.values++; p.values > maxValues || depth > maxDepth {
		return v, invalid(p.name, "it may have at most %d values, nested %d deep", maxValues, maxDepth)
	}
	v.field = field
	if v.token, err = p.next(); err != nil {
		return v, err
	}
	switch v.token {
	case json.Delim('['):
		for p.More() {
			item, err := p.value(field+"["+strconv.Itoa(len(v.items))+"]", depth+1)
			if err != nil {
				return v, err
			}
			v.items = append(v.items, item)
		}
	case json.Delim('{'):
		v.members = map[string]value{}
		for p.More() {
			key, err := p.next()
			if err != nil {
				return v, err
			}
			name, _ := key.(string) // the decoder returns nothing else here
			if _, repeated := v.members[name]; repeated {
				return v, invalid(v.below(name), "it is given twice")
			}
			if v.members[name], err = p.value(v.below(name), depth+1); err != nil {
				return v, err
			}
		}
	default:
		return v, nil
	}
	_, err = p.next() // the closing bracket
	return v, err
}

// below names a member. A name that is not an identifier is cut and quoted, because it ends up in errors.
func (v value) below(name string) string {
	if !isIdentifier(name) {
		name = strconv.QuoteToASCII(name[:min(len(name), maxName)])
	}
	if v.field == "" {
		return name
	}
	return v.field + "." + name
}

const maxName = 64

func isIdentifier(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_$"
	return name != "" && len(name) <= maxName && strings.Trim(name, allowed) == ""
}

// get returns a member, which is null if it is absent.
func (v value) get(name string) value {
	if member, found := v.members[name]; found {
		return member
	}
	return value{field: v.below(name)}
}

func (v value) given() bool { return v.token != nil }

func (v value) isString() bool {
	_, is := v.token.(string)
	return is
}

// expected is the error for a value of the wrong kind.
func (v value) expected(what string) error {
	if !v.given() {
		return invalid(v.field, "it is missing; give %s", what)
	}
	return invalid(v.field, "it must be %s", what)
}

// object checks that v is an object with no members but the known ones.
func (v value) object(known ...string) error {
	if v.members == nil {
		return v.expected("an object")
	}
	for _, name := range slices.Sorted(maps.Keys(v.members)) {
		if !slices.Contains(known, name) {
			return invalid(v.below(name), "this field is unknown, and would not be signed")
		}
	}
	return nil
}

func (v value) array() ([]value, error) {
	if v.token != json.Delim('[') {
		return nil, v.expected("an array")
	}
	return v.items, nil
}

func (v value) text() (string, error) {
	text, is := v.token.(string)
	if !is {
		return "", v.expected("a string")
	}
	return text, nil
}

func (v value) address() (Address, error) {
	text, is := v.token.(string)
	if !is {
		return Address{}, v.expected("an address")
	}
	return parseAddress(v.field, text)
}

func (v value) bytes() ([]byte, error) {
	text, _ := v.token.(string)
	digits, prefixed := strings.CutPrefix(text, "0x")
	if len(digits) > 2*MaxData {
		return nil, invalid(v.field, "it has %d bytes; the limit is %d", len(digits)/2, MaxData)
	}
	b, err := hex.DecodeString(digits)
	if !prefixed || err != nil {
		return nil, v.expected("0x and an even number of hex digits")
	}
	return b, nil
}

// maxDigits is enough for 256 bits in decimal, and keeps the conversion cheap.
const maxDigits = 80

// integer reads a JSON integer, or a string in decimal or in hex after 0x.
func (v value) integer() (*big.Int, error) {
	text, _ := v.token.(string)
	if number, is := v.token.(json.Number); is {
		text = string(number)
	}
	digits, negative := strings.CutPrefix(text, "-")
	base := 10
	if rest, is := strings.CutPrefix(digits, "0x"); is {
		digits, base = rest, 16
	}
	if len(digits) > maxDigits {
		return nil, invalid(v.field, "it has more than 256 bits")
	}
	n, ok := new(big.Int).SetString(digits, base)
	if !ok || strings.ContainsAny(digits, "+-") {
		return nil, v.expected(`a whole number, such as "0x5208"`)
	}
	if negative {
		n.Neg(n)
	}
	return n, nil
}

// unsigned reads an integer of at most so many bits.
func (v value) unsigned(bits int) (*big.Int, error) {
	n, err := v.integer()
	if err == nil && (n.Sign() < 0 || n.BitLen() > bits) {
		return nil, invalid(v.field, "it must be from 0 to 2^%d - 1", bits)
	}
	return n, err
}

func (v value) uint64() (uint64, error) {
	n, err := v.unsigned(64)
	if err != nil {
		return 0, err
	}
	return n.Uint64(), nil
}

// chainID refuses a signature that would be valid on every chain.
func (v value) chainID() (id uint64, err error) {
	if v.given() {
		id, err = v.uint64()
	}
	if err == nil && id == 0 {
		return 0, refused(v.field, "it is missing or 0, so the signature would be valid on every chain")
	}
	return id, err
}
