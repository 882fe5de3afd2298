package document_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/document"
)

func tokens(t *testing.T, text []byte) (all []json.Token) {
	t.Helper()
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	for {
		token, err := dec.Token()
		if errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		all = append(all, token)
	}
}

// FuzzTreeKeepsEveryToken takes the standard library's reader as the reference.
func FuzzTreeKeepsEveryToken(f *testing.F) {
	for _, text := range []string{
		`{"b": [1, -2.50e+3, true, false, null, {}, []], "a": {"": "", "\"": "\\"}}`, `"\ud800<\n"`, "\"\xff\"", "7", `{"a":`, "",
		`["2026-01-02T03:04:05Z", "2026-01-02T03:04:05.10Z"]`, `["2026-01-02T03:04:05+24:00"]`,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		tree, err := document.Of(append(json.RawMessage{}, text...))
		if (err == nil) != json.Valid(text) {
			t.Fatalf("%q: %v", text, err)
		}
		if err != nil {
			return
		}
		if again, err := document.Encode(tree); err != nil || !slices.Equal(tokens(t, again), tokens(t, text)) {
			t.Errorf("%s became %s: %v", text, again, err)
		}
	})
}

func TestOnlyExactTimesBecomeTimes(t *testing.T) {
	got, err := document.Of([]string{"2026-01-02T03:04:05Z", "2026-01-02T03:04:05.0Z", "2026-01-02"})
	want := []any{time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), "2026-01-02T03:04:05.0Z", "2026-01-02"}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%#v, %v", got, err)
	}
}

// Encode leaves a map to the standard library.
func FuzzTextsAreEscapedAsByTheLibrary(f *testing.F) {
	for _, text := range []string{"", "a <b> ~", `"`, `\`, "\x1f", "\x7f", "\xff", "\u2028"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, errGot := document.Encode(document.Object{{Name: text, Value: text}})
		want, errWant := document.Encode(map[string]string{text: text})
		if err := errors.Join(errGot, errWant); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %s, want %s: %v", got, want, err)
		}
	})
}
