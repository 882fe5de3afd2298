package advice

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// HowToSignOff says how to finish those of the versions for which nothing gives a date.
func HowToSignOff(versions []*vaultpb.VersionDependants) (hints []string) {
	var byRange, byName bool
	for _, v := range versions {
		switch f := v.GetFinish(); {
		case f.GetAt() != nil:
		case f.GetKeptFor() != "":
			byName = true
		default:
			byRange = true
		}
	}
	if byRange {
		hints = append(hints, "rewraps are no proof; when no store and no backup needs a version, say so: "+
			"conclave key sign-off NAME --below VERSION")
	}
	if byName {
		hints = append(hints, "a kept version is finished only by a sign-off that names it: conclave key sign-off NAME --version VERSION")
	}
	return hints
}

var withdrawalTexts = map[fsm.FateCause]string{
	fsm.BecauseOrdered:   "by a command",
	fsm.BecauseUsed:      "because it was used",
	fsm.BecauseAsked:     "because a caller with the right asked for it",
	fsm.BecausePrimary:   "because it became the primary version again",
	fsm.BecauseRestored:  "by a restore or a recovery",
	fsm.BecauseCancelled: "because its destruction was cancelled",
	fsm.BecauseHeld:      "because its destruction was held",
	fsm.BecauseSearched:  "because a call that named no version may have been for it",
	fsm.BecauseWritten:   "because an earlier write with it was reported afterwards",
	fsm.BecauseRecalled:  "because the retirement of its folder was cancelled",
}

// Withdrawal says when and why a version's sign-off was withdrawn, or returns "".
func Withdrawal(f *vaultpb.VersionFinish) string {
	if f.GetWithdrawnAt() == nil {
		return ""
	}
	if f.GetSignedOffAt() == nil && fsm.FateCause(f.GetWithdrawnFor()) == fsm.BecauseCancelled {
		return "its destruction was cancelled on " + plain.Date(f.GetWithdrawnAt().AsTime()) + ", so only a sign-off finishes it"
	}
	cause := cmp.Or(withdrawalTexts[fsm.FateCause(f.GetWithdrawnFor())], "for the cause "+f.GetWithdrawnFor())
	return quote.Line("its sign-off was withdrawn on " + plain.Date(f.GetWithdrawnAt().AsTime()) + " " + cause)
}

// Objection says why a version is kept, or else why its sign-off was withdrawn. It returns "" if neither is the case.
func Objection(f *vaultpb.VersionFinish) string { return cmp.Or(Kept(f), Withdrawal(f)) }

// FinishText says whether a version is finished, when it will be, and why it is kept or what became of its sign-off.
func FinishText(f *vaultpb.VersionFinish) string {
	date := plain.Date(f.GetAt().AsTime())
	text := "not finished"
	switch {
	case f.GetFinished() && fsm.Statement(f.GetStatement()) == fsm.BySignOff && f.GetWithFolder():
		text = fmt.Sprintf("finished: %s signed it off with its folder on %s", actorName(f.GetSignedOffBy()), date)
	case f.GetFinished() && fsm.Statement(f.GetStatement()) == fsm.BySignOff:
		text = fmt.Sprintf("finished: %s signed it off on %s", fsm.WhoOf(fsm.Actor(f.GetSignedOffBy())), date)
	case fsm.Statement(f.GetStatement()) == fsm.ByExpiry && f.GetFinished():
		text = "finished: nothing that it issued has been valid since " + date
	case fsm.Statement(f.GetStatement()) == fsm.ByExpiry:
		text = "finishes on " + date + ", when its last token has expired"
	case f.GetFinished():
		text = "finished: its data lifetime ended on " + date
	case f.GetAt() != nil:
		text = "finishes on " + date + ", when its data lifetime ends"
	}
	if objection := Objection(f); objection != "" {
		text += "; " + objection
	}
	return quote.Line(text)
}

// VersionRanges names ascending version numbers briefly: "version 1", or "versions 1 to 4, 7".
func VersionRanges(numbers []uint32) string {
	if len(numbers) == 1 {
		return fmt.Sprintf("version %d", numbers[0])
	}
	var ranges []string
	for i := 0; i < len(numbers); i++ {
		first := numbers[i]
		for i+1 < len(numbers) && numbers[i+1] == numbers[i]+1 {
			i++
		}
		if first == numbers[i] {
			ranges = append(ranges, fmt.Sprint(first))
		} else {
			ranges = append(ranges, fmt.Sprintf("%d to %d", first, numbers[i]))
		}
	}
	return "versions " + strings.Join(ranges, ", ")
}
