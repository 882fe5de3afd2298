package fsm

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

// Go's Unicode tables grow with its releases, and they decide what the verb %q escapes and which letters are cases of each other. Every
// replica and every replay must write the same bytes, whichever Go has built it. So the state machine knows only Unicode 15.0, which all
// earlier releases had. This file has the functions that it uses in place of the standard ones.

var knownRunes = rangetable.Assigned("15.0.0")

func isKnownRune(r rune) bool { return r <= unicode.MaxLatin1 || unicode.Is(knownRunes, r) }

// quote formats a value as the verb %q does with Unicode 15.0.
func quote[T any](value T) string { // any: strings, and lists of strings and of labels
	var text strings.Builder
	for _, r := range fmt.Sprintf("%q", any(value)) {
		if isKnownRune(r) {
			text.WriteRune(r)
		} else {
			text.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return text.String()
}

// foldRune maps all cases of a letter to the same rune. Unlike strings.EqualFold, it also folds the Turkish İ and ı.
func foldRune(r rune) rune {
	if !isKnownRune(r) {
		return r
	}
	return unicode.ToLower(unicode.ToUpper(r))
}

// equalFold is strings.EqualFold with Unicode 15.0. The second comparison rejects exactly the pairs that later versions have added.
func equalFold(a, b string) bool { return strings.EqualFold(a, b) && equalIgnoringCase(a, b) }
