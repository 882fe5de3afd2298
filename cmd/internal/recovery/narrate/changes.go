package narrate

import (
	"fmt"
	"io"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/logline"
)

func replayed(w io.Writer, r fsm.Replayed) {
	e, taken := r.Event, r.Outcome
	why := taken.Why
	if taken.Held != "" {
		why += ". So " + taken.Held + " is held until an administrator has reviewed it"
	}
	switch {
	case taken.Applied && e.Action == fsm.OpExport: // nothing leaves now
		say(w, "recorded again: %s", headline(e))
	case taken.Applied:
		say(w, "applied again: %s", change(e))
	case r.Partly:
		say(w, "not fully applied again: %s: %s", toRepeat(e), why)
	default:
		say(w, "not applied again: %s: %s", toRepeat(e), why)
	}
}

func lostChanges(w io.Writer, events []fsm.Event) {
	listChanges(w, events, toRepeat, "warning: these changes are lost. Some may be an intruder's. Before you release keys, "+
		"repeat those that restricted something")
	if slices.ContainsFunc(events, func(e fsm.Event) bool { return e.Action == "certificate.issue" }) {
		say(w, "a client whose renewal is lost can go back to its certificate and key that end in .previous: conclave help after-restore")
	}
}

// listChanges has no limit, so that a flood of changes cannot hide one.
func listChanges(w io.Writer, events []fsm.Event, describe func(fsm.Event) string, heading string) {
	say(w, "%s:", heading)
	for _, e := range events {
		say(w, "  %s", describe(e))
	}
}

func headline(e fsm.Event) string {
	return fmt.Sprintf("%s of %s (%s, by %s)", e.Action, e.Subject, e.Time, fsm.WhoOf(e.Actor))
}

// toRepeat adds the exact details of an event that the restored cluster's log does not have.
func toRepeat(e fsm.Event) string {
	if e.Detail == "" {
		return change(e)
	}
	return change(e) + " [" + quote.Line(e.Detail) + "]"
}

// change describes an event in enough detail to undo it.
func change(e fsm.Event) string {
	text := headline(e)
	if e.Version != 0 {
		text += fmt.Sprintf(", version %d", e.Version)
	}
	if what := logline.Describe(e, logline.ExactAction).Full(); what != "" {
		text += ": " + quote.Line(what)
	}
	if e.Action == fsm.ActionOf(fsm.SetDecoy{}) {
		text += ", a decoy was marked or unmarked: ask that person which key it was"
	}
	return text + providerConditions(e)
}

// providerConditions returns the settings that decide whom a login provider admits, and that the text of its event omits.
func providerConditions(e fsm.Event) (text string) {
	c, _ := fsm.DecodeCommand(e.Command) // most events have none
	trust, _ := c.(fsm.TrustAuthority)
	p := trust.Authority.Provider
	if p == nil {
		return ""
	}
	for _, claim := range p.Require {
		text += " require=" + fsm.Quoted(claim.Name+"="+claim.Value)
	}
	return text + fmt.Sprintf(" subject_claim=%s factor_amr=%q factor_acr=%q", fsm.Quoted(p.SubjectClaim), p.FactorAMR, p.FactorACR)
}
