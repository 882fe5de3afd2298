package console

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/space"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

const day = 24 * time.Hour

// words are what templates may call.
var words = template.FuncMap{
	"to": to, "due": due, "troubled": troubled, "date": date, "when": when,
	"span": plain.Roughly, "number": plain.Number[uint64], "size": space.Size,
	"tone": tone, "sentence": sentence, "advise": advise, "line": quote.Line,
	"who":     who,
	"command": suggest.Command,
	"join":    func(all []string) string { return strings.Join(all, ", ") },
	"past":    func(t *timestamppb.Timestamp) bool { return t.AsTime().Before(time.Now()) },

	"lastUse": lastUse, "counted": plain.Count,
	"place": advice.Place, "rotation": rotation, "controls": controls, "callers": callers, "lastUsedAt": advice.LastUse,
	"finish": advice.FinishText, "finishable": finishable, "signedOff": signedOff, "periodEnded": periodEnded,
	"keepCause": advice.KeepCause, "unmovedWrite": advice.UnmovedWrite, "agreementStopped": advice.AgreementStopped,
	"signedOffWhileScheduled": advice.SignedOffWhileScheduled, "holdCause": advice.HoldCause,
	"keyStanding": advice.KeyStanding, "standingOf": advice.StandingOf, "badges": standingBadges,

	"nextStep": advice.Standing, "scheduleHarm": advice.ScheduleHarm, "destroyingClass": advice.DestroyingClass,

	"action": actionName, "actions": plain.Actions, "amount": plain.Amount, "duration": plain.Duration,
	"approvedBy": approval.ApprovedBy, "grouped": approval.Grouped, "checksummed": approval.Checksummed,
	"onChain": approval.OnChain, "heading": func(part string) string { return headings[part] },

	"hex": hex.EncodeToString, "base64": base64.StdEncoding.EncodeToString,
}

var headings = map[string]string{
	"signed": approval.SignedHeading, "changes": approval.ChangesHeading,
	"reported": approval.ReportedHeading, "requester": approval.RequesterHeading,
}

// actionName takes any, because templates have actions both as fsm.Action and as strings.
func actionName(action any) string { return plain.Action(text(action)) }

func who(actor string) string { return cmp.Or(string(fsm.WhoOf(fsm.Actor(actor))), actor) }

func text(value any) string { return fmt.Sprint(value) }

// date is in UTC, like the logs and the command line.
func date(t *timestamppb.Timestamp) string { return plain.Time(t.AsTime()) }

func when(t *timestamppb.Timestamp) string { return plain.FromNow(time.Until(t.AsTime())) }

// tone is the colour of a state. The word always stands beside it.
func tone(state string) string {
	switch {
	case slices.Contains([]string{"active", "serving", "approved", "executed", "done", "yes"}, state):
		return "good"
	case slices.Contains([]string{"compromised", "destroy-scheduled", "destroying", "unreachable", "critical", "rejected", "aborted", "no"}, state):
		return "bad"
	case state == "refused" || state == "withheld":
		return "bad"
	case slices.Contains([]string{"suspended", "sealed", "no lease", "draining", "drained", "removing", "warning", "waiting", "sometimes"}, state):
		return "warn"
	}
	return "plain"
}

// sentence gives a capital to what was written for a terminal.
func sentence(s string) string {
	first, n := utf8.DecodeRuneInString(s)
	word, _, _ := strings.Cut(s, " ")
	if n == 0 || strings.ContainsAny(word, "/.-0123456789") { // a name stays as it is
		return s
	}
	return string(unicode.ToUpper(first)) + s[n:]
}

// counsel is a sentence, and the command with which it ends.
type counsel struct{ Text, Command string }

func advise(s string) counsel {
	if before, command, found := strings.Cut(s, ": conclave "); found && !strings.ContainsAny(command, ",;") {
		return counsel{before + ":", "conclave " + command}
	}
	return counsel{Text: s}
}
