package listflag_test

import (
	"bytes"
	"encoding/csv"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
)

func parse(define func(*pflag.FlagSet, *[]string, string, string), values ...string) (items []string, err error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	define(flags, &items, "list", "")
	for _, value := range values {
		if err := flags.Set("list", value); err != nil {
			return nil, err
		}
	}
	return items, listflag.NotEmpty(flags, "list")
}

func TestEveryItemIsKept(t *testing.T) {
	for text, want := range map[string][]string{
		"a,b":                      {"a", "b"},
		"a\nb":                     {"a", "b"},
		"a\r\nb\r":                 {"a", "b"}, // "$(cat FILE)" removes only the last LF
		"a\rb":                     {"a", "b"},
		"\ufeffa\r\n\ufeffb":       {"a", "b"},
		"a, b ,\n\n \t\nc,d,e\n f": {"a", "b", "c", "d", "e", "f"},
		`"a,b",c` + "\n" + `" d "`: {"a,b", "c", " d "},
		`é, "say ""hi"" "`:         {"é", `say "hi" `},
		"Domain Admins\n運用":        {"Domain Admins", "運用"},
	} {
		if got, err := parse(listflag.Var, text, "last"); err != nil || !slices.Equal(got, append(want, "last")) {
			t.Errorf("%q: got %q, %v; want %q and last", text, got, err, want)
		}
	}
}

func TestLinesKeepTheirCommas(t *testing.T) {
	got, err := parse(listflag.LinesVar, "\ufeffusers=a,b\r\n\r\nenv=prod\r", " as typed ")
	if want := []string{"users=a,b", "env=prod", " as typed "}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

func TestUnreadableListsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"a\n\"b":           "quote",
		"a\nb\"c":          "line 2",
		"\xff\xfea\r\nb\r": "UTF-16",
		",":                "no item",
		"":                 "--list is empty",
		"\r":               "--list is empty",
	} {
		if got, err := parse(listflag.Var, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %q, %v; want an error with %q", text, got, err, want)
		}
	}
}

// Any input is split or refused, and any items survive being written as CSV, one on each line.
func FuzzSplitKeepsEveryItem(f *testing.F) {
	f.Add("a,b", `c"d`)
	f.Add(" \n\"x\ny\", z", "é")
	f.Fuzz(func(t *testing.T, a, b string) {
		if items, err := listflag.Split(a); err == nil && slices.Contains(items, "") {
			t.Errorf("%q has an empty item: %q", a, items)
		}
		want := []string{"<" + a + ">", "<" + b + ">"}
		if !utf8.ValidString(a) || !utf8.ValidString(b) || strings.ContainsAny(a+b, "\r\ufeff") {
			return
		}
		var text bytes.Buffer
		if err := csv.NewWriter(&text).WriteAll([][]string{want[:1], want[1:]}); err != nil {
			t.Fatal(err)
		}
		if got, err := listflag.Split(text.String()); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v", text.String(), got, err)
		}
	})
}
