// Package quote shows people what others wrote: reasons, names, the words of nodes. Such a text cannot steer the terminal, turn what stands around it, or look like a line or
// a column of ours. It decides nothing: what is printable changes with the releases of Unicode, so the state machine must not ask it.
package quote

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// Printable replaces what could steer a terminal, or turn the direction of what is around it.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, s)
}

// Line is Printable in one line, with one blank for each run of white space: with more, a text could pass for columns.
func Line(s string) string {
	if isPlainLine(s) {
		return s
	}
	return Printable(strings.Join(strings.FieldsFunc(s, blank), " "))
}

// isPlainLine reports whether a text consists of printable ASCII words with single spaces between them. Nearly every cell of a long
// report does, and Unicode's tables are slow.
func isPlainLine(s string) bool {
	previous := byte(' ')
	for _, c := range []byte(s) {
		if c < ' ' || c > '~' || (c == ' ' && previous == ' ') {
			return false
		}
		previous = c
	}
	return previous != ' '
}

// blank also takes the letters and signs that have no ink.
func blank(r rune) bool {
	return unicode.IsSpace(r) || r == '\u2800' || unicode.IsPrint(r) && unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r)
}

// Block is Line in quotation marks, broken after at most width columns, before a terminal does it: every further line begins with indent, and never where ours do.
func Block(s string, width int, indent string) string {
	var b strings.Builder
	column := 0
	for word := range strings.SplitSeq(strings.ReplaceAll(Line(s), `"`, "'"), " ") {
		if column > 0 {
			b.WriteByte(' ')
			column++
		}
		if column > 0 && column+columns(word) > width {
			b.WriteString("\n" + indent)
			column = 0
		}
		for _, r := range word { // which may be longer than a line
			if column+columns(string(r)) > width {
				b.WriteString("\n" + indent)
				column = 0
			}
			b.WriteRune(r)
			column += columns(string(r))
		}
	}
	return `"` + b.String() + `"`
}

// columns is what a terminal needs for a text at most: two for each character of East Asia.
func columns(s string) (n int) {
	for _, r := range s {
		n++
		if r >= utf8.RuneSelf {
			n++
		}
	}
	return n
}

// Saying separates our own message from the words of another program that follow it, so that those can be withheld.
const Saying = ", saying: "
