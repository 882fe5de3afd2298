package custodian

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// What custodians read is plain lines, top to bottom, for 80 columns and 24 rows. Nothing moves or has a colour, so a screen reader says it as it stands.

// screenRows leaves a question two of those rows: for the answer, and for the line break after it.
const screenRows = 22

// Words are those of a ceremony, with between after the first eight.
func Words(c *vaultpb.Ceremony, between string) string {
	return ceremony.Words(fsm.RosterHash(rosters.Of(c.GetRoster())), between)
}

// WordsOf is a roster's hash within a text, on two lines of its own.
func WordsOf(r fsm.Roster) string { return "\n\n  " + ceremony.Words(fsm.RosterHash(r), "\n  ") }

// introduce says who custodians are by their own cards, one to a line.
func introduce(all []fsm.Custodian) string {
	return strings.Join(each(all, func(c fsm.Custodian) string {
		d := c.Declared
		if d == (fsm.Declaration{}) {
			return fmt.Sprintf("    %s (the card has no personal details)\n", c.Name)
		}
		return "    " + quote.Line(fmt.Sprintf("%s: %s, %s; reports to %s", c.Name, cmp.Or(d.Person, "no full name"), cmp.Or(d.Organisation, "no organisation"), cmp.Or(d.Superior, "nobody"))) + "\n"
	}), "")
}

// excuse is the lines about a roster's exception; empty if it has none.
func excuse(r fsm.Roster) string {
	if why := r.Dependence(); why != "" {
		return fmt.Sprintf("  Warning: %s.\n  Excused by: %s\n", quote.Line(why), cmp.Or(quote.Line(r.Exception), "none"))
	}
	return ""
}

// TimeLeft says how long a ceremony stays open.
func TimeLeft(c fsm.Ceremony, now time.Time) string {
	end := c.ExpiresAt.Time()
	return fmt.Sprintf("until %s (%s from now)", end.Local().Format("15:04 MST"), plain.Roughly(end.Sub(now)))
}

// InScripts names the flag that answers a question, unless a person has answered it.
func InScripts(err error, flag string) error {
	if err == nil || errors.Is(err, ErrCeremony) && !errors.Is(err, errNobody) || errors.Is(err, ErrShown) {
		return err
	}
	return fmt.Errorf("%w; in scripts: %s", err, flag)
}

// CustodianNames lists a roster's custodians for people.
func CustodianNames(r fsm.Roster) string {
	return strings.Join(each(r.Custodians, func(c fsm.Custodian) string { return string(c.Name) }), ", ")
}

// Stamp formats a time as RFC 3339; empty for nil.
func Stamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.RFC3339Nano)
}
