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

// actionNames are for actions whose description in the table of actions is too long, or fits only the command and not all of its events.
var actionNames = map[fsm.Action]string{
	fsm.ActionActivate: "activate", fsm.ActionSuspend: "suspend", fsm.ActionResume: "resume", fsm.ActionDeactivate: "deactivate",
	fsm.ActionRevoke: "revoke a key", "key.rotate": "rotate", "key.update": "update a key", "key.budget": "limit a key's use",
	"key.exception": "use a key by exception", "key.lockdown": "start a lockdown", "key.set-primary": "set the primary version",
	"key.hold": "hold a key", "key.mount": "change a mount", "key.backed-up": "wallet backed up", fsm.ReadKey: "read a key",
	fsm.OpSignTransfer: "sign for a wallet", fsm.OpSignRescue: "sign a wallet's rescue", fsm.OpVerify: "verify a signature",
	fsm.OpRewrap: "re-encrypt", fsm.OpIssue: "issue from a template", "barrier.done": "in force on every node",
	"request.open": "ask for approval", "request.decide": "decide on a request", "request.end": "close a request",
	"request.explain": "give a reason for a request", "certificate.revoke": "revoke certificates",
	fsm.ActionSignOff: "sign off", fsm.ActionReopen: "reopen decryption", "key.keep": "keep a version",
}

// asides begin the part of an action's description that its name leaves out.
var asides = []string{":", ";", ", which", ", so that", ", with ", ", and ", ", wrapped", ", once", ", within", ", for ", ", to "}

// Action names an action in a few words: "sign for a wallet". Any other name, such as a role's, is returned as it is.
func Action(name string) string {
	a := fsm.Action(name)
	if short, has := actionNames[a]; has {
		return short
	}
	does := a.Deed().Does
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
