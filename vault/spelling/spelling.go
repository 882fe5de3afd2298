// Package spelling lists the former spellings of commands, which keep working but are never shown.
//
// The command line uses the list to accept them. A node uses it for the texts of package fsm, which must not change because they are
// stored and replayed.
package spelling

import (
	"regexp"
	"strings"
)

// Change is one renamed command or group of commands, without the program's name.
type Change struct{ Former, Current string }

// Changes returns every former spelling. A command comes before its group, so that the first match is the right one.
func Changes() []Change {
	return []Change{
		{"grants", "grant"},
		{"approval list", "request rules"},
		{"approval", "request"},
		{"pki", "client-cert"},
		{"ceremony unseal", "unseal"},
		{"key get", "key show"},
		{"class get", "class show"},
		{"tang get", "tang show"},
		{"key budget", "key limit"},
		{"ceremony genesis", "ceremony generate"},
		{"wallet get", "wallet show"}, // this and the next were never commands, but people type them after "key get"
		{"request get", "request show"},
	}
}

const program = "conclave "

var call = regexp.MustCompile(`\b` + program + `[a-z-]+( [a-z-]+)?`)

// Current returns text with the current spelling of every command that it names after the word "conclave".
func Current(text string) string {
	return call.ReplaceAllStringFunc(text, func(found string) string {
		for _, c := range Changes() {
			if rest, is := strings.CutPrefix(found, program+c.Former); is && (rest == "" || rest[0] == ' ') {
				return program + c.Current + rest
			}
		}
		return found
	})
}
