package quote

import (
	"strings"
	"unicode"
)

// Inert replaces the control and bidirectional characters of a rendered page or message, and invalid UTF-8, by U+FFFD. Line feeds,
// tabs and the joiners that some scripts need are kept. Apply it to the finished output, so that no field can be forgotten.
func Inert(rendered string) string {
	return strings.Map(func(r rune) rune {
		if ' ' <= r && r <= '~' { // nearly all of a long listing, for which the tables are slow
			return r
		}
		if r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			return unicode.ReplacementChar
		}
		return r
	}, rendered)
}
