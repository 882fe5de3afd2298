package fsm

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// These are the texts that ReadNotes recognises in ChangeRequest.Why. That field is stored in the state, so the texts must never change.
const (
	noteNewCredential  = "the requester's credential is new, and was issued by %v" //nolint:gosec // a sentence, and no credential
	noteKnownElsewhere = "version %v is known elsewhere: who has it can %v without the cluster"
	noteClassKeys      = "the class has %v keys"
	noteGroupGrants    = "%v grants name the group"

	causeNewMessages = "messages that begin with "
	causeAmount      = "it pays more than %v %v in one transaction"
	causeTotal       = "the total %v would be above %v %v in %v"
)

// Note is a remark that the state machine has added to a request for its approvers. It is separate from the request's cause, which says why
// the command needs approval.
type Note struct {
	Text  string
	Warns bool
}

// ReadNotes parses the text stored in ChangeRequest.Why for command c. It returns the cause, which says why the command needs approval, and
// the notes that follow the cause. The cause is nil if the text has none.
//
// Both the cause and the lists of group members can contain text that users chose, and such text must not be mistaken for a note. All
// groups are therefore returned as a single note. The other notes are taken from the end of the text, and only in the fixed order in which
// they are written. User text that imitates a note thus stays inside the cause or the group that quotes it.
func ReadNotes(c Command, why string) (cause Phrase, notes []Note) {
	const separator = "; "
	rest := separator + why
	switch c.(type) {
	// Only these commands have a note that lists groups: see execution.named.
	case ChangeGrants, RequireApproval, SetWalletRules, UpdateClass, SetKeyClass:
		after := strings.TrimPrefix(rest, separator+causeNewMessages)
		if message, err := strconv.QuotedPrefix(after); err == nil {
			after = after[len(message):]
		}
		if _, groups, has := strings.Cut(after, separator+"@"); has {
			rest, notes = strings.TrimSuffix(rest, separator+"@"+groups), []Note{{Text: "@" + groups}}
		}
	}
	for _, format := range []Note{{noteClassKeys, false}, {noteGroupGrants, false}, {noteKnownElsewhere, true}, {noteNewCredential, true}} {
		i := strings.LastIndex(rest, separator)
		if i < 0 {
			break
		}
		last := rest[i+len(separator):]
		// Quoted user text ends with a quotation mark or a parenthesis, so a part that contains either character is not taken for a note.
		if !strings.ContainsAny(last, `")`) && matchFormat(format.Text, last) != nil {
			rest, notes = rest[:i], slices.Insert(notes, 0, Note{last, format.Warns})
		}
	}
	return readCause(c, strings.TrimPrefix(rest, separator)), notes
}

// readCause parses the cause of a wallet's request, so that its amounts, periods and addresses become typed values.
func readCause(c Command, text string) Phrase {
	switch c.(type) {
	case SignTransfer:
		if v := matchFormat(causeAmount, text); v != nil {
			return phraseOf(causeAmount, Decimal(v[0]), v[1])
		}
		if v := matchFormat(causeTotal, text); v != nil {
			if period, err := time.ParseDuration(v[3]); err == nil && period.String() == v[3] {
				return phraseOf(causeTotal, markAddresses(v[0]), Decimal(v[1]), v[2], period)
			}
		}
	case SetWalletRules:
		first, lists, has := strings.Cut(text, "; ")
		return optional(text != "", markAddresses(first), optional(has, "; ", lists))
	}
	return optional(text != "", text)
}

// matchFormat is the inverse of fmt.Sprintf: it returns the part of text that matches each %v of format, or nil if text does not match.
func matchFormat(format, text string) (values []string) {
	literals := strings.Split(format, "%v")
	text, fits := strings.CutPrefix(text, literals[0])
	for _, literal := range literals[1 : len(literals)-1] {
		value, rest, found := strings.Cut(text, literal)
		values, text, fits = append(values, value), rest, fits && found
	}
	if last, ends := strings.CutSuffix(text, literals[len(literals)-1]); fits && ends {
		return append(values, last)
	}
	return nil
}

// phraseOf builds a Phrase from a format, by replacing each %v with the next value.
func phraseOf(format string, values ...Value) (p Phrase) {
	for _, v := range values {
		literal, rest, _ := strings.Cut(format, "%v")
		p, format = append(p, literal, v), rest
	}
	return append(p, format)
}

// markAddresses turns a stored or signed text about a wallet into a Phrase in which each hexadecimal address has the type Address. It stops
// looking at the first quotation mark, because the text after that mark may come from a user.
func markAddresses(text string) (p Phrase) {
	const digits = 40
	for {
		before, after, found := strings.Cut(text, " 0x")
		if !found || strings.Contains(before, `"`) {
			return append(p, optional(text != "", text)...)
		}
		text = strings.TrimLeft(after, "0123456789abcdefABCDEF")
		if number := after[:len(after)-len(text)]; len(number) == digits {
			p = append(p, before+" ", Address("0x"+number))
		} else {
			p = append(p, before+" 0x"+number)
		}
	}
}
