package yamlfile

import (
	"reflect"
	"strings"
	"testing"
)

type listFile struct{ Keys []map[string]string }

func inParts(text string) (f listFile, n int, err error) {
	p := split([]byte(text), "keys", 1)
	err = decodeParts(p, &f.Keys, func(f *listFile) *[]map[string]string { return &f.Keys })
	return f, len(p.cuts) - 1, err
}

var lists = []string{
	"keys:\n- a: b\n- a: |\n    - c\n\n- {a: d}\n",
	"# head\r\n---\r\nkeys: # list\r\n\r\n  - a: b\r\n  # next\r\n  - a: c\r\n  - a: d",
	"{\"keys\": [\n{\"a\": \"b,\"} ,\n{\"a\": \"c\"},{\"a\": \"d\"}\n]}\n",
}

func TestAListInPartsEqualsTheWhole(t *testing.T) {
	for _, text := range lists {
		var whole listFile
		if err := Decode([]byte(text), &whole, Options{}); err != nil {
			t.Fatal(err)
		}
		if got, n, err := inParts(text); err != nil || n != 3 || !reflect.DeepEqual(got, whole) {
			t.Errorf("%q in %d parts: %v, %v", text, n, got, err)
		}
	}
	for text, want := range map[string]string{
		"\nkeys:\n- a: b\n- a:\n":                   "line 4 has no value",
		"{\"keys\":[{},\n{},\n{\"a\":null}]}":       "line 3 has no value",
		"keys:\n- a: \"b\n- a: c\"\n":               "read in parts",
		"keys:\n- a: b\n- a: c\nother: 1\n":         "field other not found",
		"keys:\n- a: b\n---\nkeys:\n- a: c\n- a: d": "more than one document",
	} {
		if _, _, err := inParts(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func FuzzPartsNeverChangeAValidFile(f *testing.F) {
	for _, text := range lists {
		f.Add(text)
	}
	for _, lineBreak := range []string{"\r", "\u0085", "\u2028", "\u2029"} {
		f.Add("\nkeys: # a comment" + lineBreak + "  - a: b\n  - a: c")
	}
	f.Fuzz(func(t *testing.T, text string) {
		var whole listFile
		got, n, err := inParts(text)
		if n > 0 && err == nil && Decode([]byte(text), &whole, Options{}) == nil && !reflect.DeepEqual(got, whole) {
			t.Errorf("%v in parts, and %v as a whole", got, whole)
		}
	})
}
