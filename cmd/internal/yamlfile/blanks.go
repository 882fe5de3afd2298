package yamlfile

import (
	"bytes"
	"fmt"
	"iter"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// oddSpace matches the spaces of web pages and word processors, which YAML reads as letters.
const oddSpace = `[\x{a0}\x{2000}-\x{200b}\x{202f}\x{205f}\x{3000}]`

var (
	// misplacedSpace finds one where YAML needs a plain space: in the indentation, next to punctuation, or at the end of a line.
	misplacedSpace = lazyregexp.New(`(?:^|[-:,\[{])[ \t]*(` + oddSpace + `)|(` + oddSpace + `)[ \t]*(?:$|[:,\]}#])`)
	indentingTab   = lazyregexp.New(`^[ -]*\t`)
	// freeText may have any character.
	freeText = lazyregexp.New(`"(?:\\.|[^"\\])*"|'[^']*'|(?:^|[ \t])#.*`)
)

// WithOddSpace adds to the error of a file the first no-break space, or the like, that stands where a plain space belongs. Such a space
// becomes part of a name or value, so it causes errors that do not mention it. Decode and Parse already add it to their own errors.
func WithOddSpace(file []byte, err error) error {
	if err == nil {
		return nil
	}
	for number, line := range numberedLines(textfile.Unmarked(file)) {
		if !bytes.ContainsFunc(line, func(r rune) bool { return r > unicode.MaxASCII }) {
			continue
		}
		if found := misplacedSpace.FindSubmatch(freeText.ReplaceAll(line, nil)); found != nil {
			space, name := bytes.Runes(slices.Concat(found[1], found[2]))[0], "a special space"
			if strings.ContainsRune("\u00a0\u2007\u202f", space) {
				name = "a no-break space"
			}
			return fmt.Errorf("line %d has %s (%U), which YAML does not read as a space; replace it with a plain one: %w", number, name, space, err)
		}
	}
	return err
}

// withTab adds the first line that is indented with a tab to a syntax error.
func withTab(text []byte, err error) error {
	for number, line := range numberedLines(text) {
		if indentingTab.Match(line) {
			return fmt.Errorf("line %d is indented with a tab, and YAML needs spaces: %w", number, err)
		}
	}
	return err
}

func numberedLines(text []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		number := 0
		for line := range bytes.Lines(text) {
			if number++; !yield(number, bytes.TrimRight(line, "\r\n")) {
				return
			}
		}
	}
}
