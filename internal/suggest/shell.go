package suggest

import (
	"fmt"
	"runtime"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Shell selects the quoting rules for a command: those of a POSIX shell, or those of PowerShell.
type Shell bool

const (
	// POSIX is the syntax of sh, bash and zsh.
	POSIX Shell = false
	// PowerShell is the syntax of the shell of Windows.
	PowerShell Shell = true
	// Local is the shell of the operating system that this program runs on. No node runs on Windows, so all nodes quote in the same way.
	Local Shell = runtime.GOOS == "windows"
)

// powerShellQuotes escapes single quotes by doubling them. It includes typographic quotes, because they also end a PowerShell string.
var powerShellQuotes = strings.NewReplacer("'", "''", "‘", "‘‘", "’", "’’", "‚", "‚‚", "‛", "‛‛")

// Quote returns the text in single quotes, for use in a script. Unlike Word, it always adds the quotes.
func (s Shell) Quote(text string) string {
	if s == PowerShell {
		return "'" + powerShellQuotes.Replace(text) + "'"
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Word returns the text as one word of a command that a person copies. It adds quotes only where they are needed.
func (s Shell) Word(text string) string {
	switch {
	case s.isPlain(text):
		return text
	case s == POSIX && (strings.ContainsFunc(text, isInvisible) || strings.Contains(text, "  ")):
		return dollarQuote(text)
	}
	return s.Quote(text)
}

// isPlain reports whether the text needs no quotes, because none of its characters is special to the shell.
func (s Shell) isPlain(text string) bool {
	// The characters in anywhere are always safe. Those in inside are safe only after a letter or a digit, because zsh expands =NAME, and
	// bash expands ~ at the start of a word and also after = and :.
	anywhere, inside := "_./:-+@,%", "=~"
	if s == PowerShell {
		anywhere, inside = `_./:-\`, "=~+@"
	}
	for i, c := range []byte(text) {
		isInside := i > 0 && isAlphanumeric(text[i-1]) && strings.IndexByte(inside, c) >= 0
		if !isAlphanumeric(c) && strings.IndexByte(anywhere, c) < 0 && !isInside {
			return false
		}
	}
	return text != ""
}

func isAlphanumeric(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
}

func isInvisible(r rune) bool {
	const blankBraille = '\u2800'
	return r == utf8.RuneError || r == blankBraille || !unicode.IsPrint(r) || unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r)
}

// dollarQuote quotes text in the $'…' form of POSIX.1-2024. It writes octal escapes for the characters that would not survive being copied
// from a terminal or a web page: control characters, invisible characters, malformed UTF-8 and repeated spaces.
func dollarQuote(text string) string {
	line := []byte("$'")
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		if isInvisible(r) || strings.ContainsRune(`'\!`, r) || strings.HasPrefix(text, "  ") {
			for _, c := range []byte(text[:size]) {
				line = fmt.Appendf(line, `\%03o`, c)
			}
		} else {
			line = append(line, text[:size]...)
		}
		text = text[size:]
	}
	return string(line) + "'"
}
