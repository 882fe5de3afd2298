package yamlfile_test

import (
	"encoding/binary"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
)

type sample struct {
	Name  string
	Count int
	Every time.Duration
	On    bool
	List  []string
}

func wide(order binary.AppendByteOrder, text string) string {
	var file []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		file = order.AppendUint16(file, unit)
	}
	return string(file)
}

func TestEveryEncodingGivesTheSameValue(t *testing.T) {
	want := sample{Name: "a/🔑", Count: 100, Every: 24 * time.Hour, On: true, List: []string{"x"}}
	for _, text := range []string{
		"name: a/🔑\ncount: 100\nevery: 1d\n'on': true\nlist: [x]\n",
		"{\n\t\"name\"\n: \"a\\/\\ud83d\\udd11\", \"count\": 100, \"every\": \"1d\", \"on\": true, \"list\": [\"x\"]}",
	} {
		crlf := strings.ReplaceAll(text, "\n", "\r\n")
		for _, file := range []string{text, crlf, "\ufeff" + text, wide(binary.LittleEndian, crlf), wide(binary.BigEndian, text)} {
			var got sample
			if err := yamlfile.Decode([]byte(file), &got, yamlfile.Options{}); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%q: %+v, %v", file, got, err)
			}
		}
	}
}

var refused = map[string]string{
	"count: 0100":           "not a whole number",
	"name: a # caf\xe9\n":   "save it as UTF-8",
	"count: 1.5":            "not a whole number",
	"<<: {count: 010}":      "not a whole number",
	"name: a\nlist:\n":      "line 2 has no value",
	"{\n\"list\": null}":    "line 2 has no value",
	"list: a":               "list must be a list",
	"every: 90":             "not a duration",
	"name: @checkout":       `needs quotes, as in "@checkout"`,
	"name: *":               `needs quotes, as in "*"`,
	"list: [a, *.b]":        `needs quotes, as in "*.b"`,
	"nick: a":               "field nick not found",
	"name: a\n---\nname: b": "more than one document",
	`{"on":true,"on":true}`: "already defined",
}

func TestAmbiguousValuesAreRefused(t *testing.T) {
	for text, want := range refused {
		if err := yamlfile.Decode([]byte(text), new(sample), yamlfile.Options{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestWarningsKeepTheOldReading(t *testing.T) {
	var got sample
	var warnings []string
	err := yamlfile.Decode([]byte("count: 0100\nlist:\n"), &got, yamlfile.Options{Warn: func(w string) { warnings = append(warnings, w) }})
	if err != nil || got.Count != 64 || len(warnings) != 2 || !strings.Contains(warnings[0], "read as 64") {
		t.Errorf("%+v, %q, %v", got, warnings, err)
	}
}

func TestTooManyValuesAreRefusedBeforeParsing(t *testing.T) {
	if _, err := yamlfile.Parse([]byte("[" + strings.Repeat("a,", 3_000_000))); err == nil || !strings.Contains(err.Error(), "split it") {
		t.Error(err)
	}
}

func FuzzDecode(f *testing.F) {
	for text := range refused {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		err := yamlfile.Decode(file, new(sample), yamlfile.Options{})
		if err != nil && strings.Contains(err.Error(), "yamlfile_test.sample") && !strings.Contains(string(file), "yamlfile_test") {
			t.Errorf("a Go type in the error: %v", err)
		}
	})
}
