package transit

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"math"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
	"unsafe"

	"github.com/conclave-vault/conclave/internal/base64bits"
	"github.com/conclave-vault/conclave/internal/vaulttext"
)

// errNotUTF8 refuses text that a protobuf message cannot carry. The JSON decoder replaces such bytes in a body.
var errNotUTF8 = invalid("the path, the namespace and the parameters must be UTF-8")

// params are those of a request, or of one item of a batch. Clients write numbers and truths as texts, too.
// Reading one that is malformed sets err and yields zero, so look at err before anything is done. No error quotes a value: it may be a secret.
type params struct {
	values map[string]any
	read   map[string]bool
	fields []field // in place of both, for an item that readPlain has read
	err    error
}

func newParams(values map[string]any) *params {
	return &params{values: values, read: map[string]bool{}}
}

// readParams takes those of a write from its body, and all others from the query.
func readParams(r *http.Request, room *scratch) (*params, error) {
	if err := checkQuery(r); err != nil {
		return nil, err
	}
	values := map[string]any{}
	if methodOf(r) != put {
		for name, given := range r.URL.Query() {
			if !utf8.ValidString(given[0]) {
				return nil, errNotUTF8
			}
			values[name] = given[0]
		}
		delete(values, "list")
		return newParams(values), nil
	}
	text, err := bodyOf(r)
	if err != nil {
		return nil, invalid("%v", err)
	}
	if isForm(r, text) {
		return readForm(text)
	}
	// The values share the body, which does not change before scratch.release. scripts/trustedcore_test.go has the cost of a copy.
	if values, ok := readPlain(unsafe.String(unsafe.SliceData(text), len(text)), room); ok {
		return newParams(values), nil
	}
	body := json.NewDecoder(bytes.NewReader(text))
	body.UseNumber()
	if err = body.Decode(&values); err == nil {
		_, err = body.Token()
	}
	if !errors.Is(err, io.EOF) {
		return nil, invalid("failed to parse JSON input: the body must be one object")
	}
	return newParams(values), nil
}

// bodyOf takes the body without a copy if the pipeline has read it.
func bodyOf(r *http.Request) ([]byte, error) {
	if read, ok := r.Body.(interface{ Bytes() []byte }); ok {
		return read.Bytes(), nil
	}
	return io.ReadAll(r.Body)
}

// isForm decides as Vault does: curl declares a form also where it sends JSON.
func isForm(r *http.Request, body []byte) bool {
	declared, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	body = bytes.TrimSpace(body)
	return declared == "application/x-www-form-urlencoded" && bytes.Contains(body, []byte("=")) && body[0] != '{' && body[0] != '['
}

func readForm(body []byte) (*params, error) {
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return nil, invalid("failed to parse form data")
	}
	p := newParams(map[string]any{})
	for name, given := range form {
		value := strings.Join(given, ",")
		if !utf8.ValidString(value) {
			return nil, errNotUTF8
		}
		p.values[name] = value
	}
	return p, nil
}

func (p *params) has(name string) bool {
	p.accept(name)
	return p.field(name) != nil || p.values[name] != nil
}

// field returns the last one of that name, as encoding/json does; nil if there is none.
func (p *params) field(name string) *field {
	for i := len(p.fields) - 1; i >= 0; i-- {
		if p.fields[i].name == name {
			return &p.fields[i]
		}
	}
	return nil
}

// size is the length of all strings among the values.
func (p *params) size() (n int) {
	for i := range p.fields {
		n += len(p.fields[i].text)
	}
	for _, v := range p.values {
		text, _ := v.(string)
		n += len(text)
		nested, _ := v.(map[string]any)
		for name, member := range nested {
			text, _ := member.(string)
			n += len(name) + len(text)
		}
	}
	return n
}

// accept names those that change nothing here.
func (p *params) accept(names ...string) {
	if p.read == nil {
		return
	}
	for _, name := range names {
		p.read[name] = true
	}
}

func (p *params) unread() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.values)), func(name string) bool { return p.read[name] })
}

// refuse keeps the first reason.
func (p *params) refuse(format string, args ...any) {
	if p.err == nil {
		p.err = invalid(format, args...)
	}
}

func (p *params) text(name string) string {
	if p.fields != nil {
		if f := p.field(name); f != nil {
			return f.text
		}
		return ""
	}
	p.accept(name)
	switch v := p.values[name].(type) {
	case nil:
	case string:
		return v
	case json.Number:
		return v.String()
	case bool:
		return strconv.FormatBool(v)
	default:
		p.refuse("%s must be a single value, not a list or an object", name)
	}
	return ""
}

// texts reads a list, or a string with commas. Spaces around an item do not count, and empty items are left out.
func (p *params) texts(name string) (all []string) {
	items, isList := p.values[name].([]any)
	if p.accept(name); !isList {
		all = strings.Split(p.text(name), ",")
	}
	for _, item := range items {
		text, ok := item.(string)
		if !ok {
			p.refuse("%s must be a list of strings", name)
		}
		all = append(all, text)
	}
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

// object reads nested parameters. Their errors are their own.
func (p *params) object(name string) *params {
	values, isObject := p.values[name].(map[string]any)
	if p.accept(name); !isObject && !p.unset(name) {
		p.refuse("%s must be an object", name)
	}
	return newParams(values)
}

// pairs reads an object of strings.
func (p *params) pairs(name string) map[string]string {
	nested, all := p.object(name), map[string]string{}
	for key := range nested.values {
		all[key] = nested.text(key)
	}
	if nested.err != nil {
		p.refuse("%s must be an object of strings", name)
	}
	return all
}

func (p *params) flag(name string) bool {
	v, err := strconv.ParseBool(cmp.Or(p.text(name), "false"))
	if err != nil {
		p.refuse("%s must be true or false", name)
	}
	return v
}

// number takes what Vault's decoder takes: a number, a string in any of Go's bases, or a boolean.
func (p *params) number(name string) uint32 {
	text := p.text(name)
	if text == "" {
		return 0
	}
	if _, isBool := p.values[name].(bool); isBool || p.field(name) != nil && p.field(name).form == formBool {
		text = map[string]string{"true": "1"}[text]
	}
	v, err := strconv.ParseInt(cmp.Or(text, "0"), 0, 32)
	if err != nil || v < 0 {
		p.refuse("%s must be a whole number from 0 to %d", name, math.MaxInt32)
		return 0
	}
	return uint32(v)
}

// numberOr is number with a default for a parameter that is absent. An explicit 0 stays 0.
func (p *params) numberOr(name string, absent uint32) uint32 {
	if !p.has(name) {
		return absent
	}
	return p.number(name)
}

// period is in seconds, in days as 30d, or as Go writes it. As in Vault, fractions of a second are dropped.
func (p *params) period(name string) time.Duration {
	text, unit := cmp.Or(p.text(name), "0"), time.Second
	digits, days := strings.CutSuffix(text, "d")
	if days {
		unit = 24 * time.Hour
	}
	if n, err := strconv.ParseInt(digits, 10, 64); err == nil && n >= 0 && n <= int64(math.MaxInt64/unit) {
		return time.Duration(n) * unit
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		p.refuse("%s must be a duration, such as 3600, 720h or 30d", name)
		return 0
	}
	return d.Truncate(time.Second)
}

// bytes are never nil.
func (p *params) bytes(name string) []byte {
	text := p.text(name)
	if text == "" {
		return []byte{}
	}
	b, err := decodeBase64(std, text)
	if err != nil {
		p.refuse("%s is not base64", name)
	}
	return b
}

// needed are bytes that may be empty, and must be there.
func (p *params) needed(name string) []byte {
	if !p.has(name) {
		p.refuse("missing %s", name)
	}
	return p.bytes(name)
}

// message reads a plaintext, or what is signed, MACed or hashed.
func (p *params) message(name string) []byte {
	b := p.needed(name)
	if err := base64bits.Check(p.text(name)); err != nil {
		p.refuse("%s %v", name, err)
	}
	return b
}

const versionPrefix = vaulttext.Prefix

// versioned reads vault:vN:BASE64.
func (p *params) versioned(name string, encoding *base64.Encoding) (version uint32, b []byte) {
	rest, prefixed := strings.CutPrefix(p.text(name), versionPrefix)
	digits, text, cut := strings.Cut(rest, ":")
	n, errVersion := strconv.ParseUint(digits, 10, 31)
	b, errText := decodeBase64(encoding, text)
	if n == 0 && name == "ciphertext" { // the first releases of Vault counted from 0, and could not sign
		n = 1
	}
	if !prefixed || !cut || errVersion != nil || errText != nil || n == 0 {
		p.refuse("invalid %s: it must have the form vault:vVERSION:BASE64", name)
	}
	return uint32(n), b
}

func versioned(version uint32, b []byte, encoding *base64.Encoding) string {
	return versionPrefix + strconv.FormatUint(uint64(version), 10) + ":" + encoding.EncodeToString(b)
}
