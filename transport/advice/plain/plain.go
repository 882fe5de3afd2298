// Package plain formats typed values for people: durations, times, amounts and the names of actions. It rewrites no text.
package plain

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// Count puts a number before a noun with a regular plural.
func Count(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Number(n) + " " + noun
}

// Amount separates the thousands of the decimal number with which a text begins. It never rounds.
func Amount(text string) string {
	for i := len(text) - len(strings.TrimLeft(text, "0123456789")) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// Number separates the thousands of a count.
func Number[N int | uint64](n N) string { return Amount(fmt.Sprint(n)) }

// asides begin the part of an action's description that its name leaves out.
var asides = []string{":", ";", ", which", ", so that", ", with ", ", and ", ", wrapped", ", once", ", within", ", for ", ", to "}

// Action names an action in a few words: "sign for a wallet". Any other name, such as a role's, is returned as it is.
func Action(name string) string {
	deed := fsm.Action(name).Deed()
	if deed.PlainName != "" {
		return deed.PlainName
	}
	does := deed.Does
	if does == "" {
		return name
	}
	for _, aside := range asides {
		does, _, _ = strings.Cut(does, aside)
	}
	return strings.TrimPrefix(does, "record that ")
}

// Actions names each of several actions or roles.
func Actions(names []string) string {
	all := make([]string, len(names))
	for i, name := range names {
		all[i] = Action(name)
	}
	return strings.Join(all, "; ")
}
