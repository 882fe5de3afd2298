package sheet

import (
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Events has the columns of the lifecycle log, named like the fields of its JSON.
var Events = []Column[*vaultpb.Event]{
	{"leaf", number((*vaultpb.Event).GetLeaf)},
	{"index", number((*vaultpb.Event).GetIndex)},
	{"time", instant((*vaultpb.Event).GetTime)},
	{"actor", (*vaultpb.Event).GetActor},
	{"action", (*vaultpb.Event).GetAction},
	{"subject", (*vaultpb.Event).GetSubject},
	{"version", number((*vaultpb.Event).GetVersion)},
	{"from", text((*vaultpb.Event).GetFrom)},
	{"to", text((*vaultpb.Event).GetTo)},
	{"reason", text((*vaultpb.Event).GetReason)},
	{"detail", text((*vaultpb.Event).GetDetail)},
	{"request_id", (*vaultpb.Event).GetRequestId},
}

// Uses has the columns of the usage logs, named like the fields of their JSON.
var Uses = []Column[*vaultpb.Use]{
	{"node", text((*vaultpb.Use).GetNode)},
	{"sequence", number((*vaultpb.Use).GetSequence)},
	{"time", instant((*vaultpb.Use).GetTime)},
	{"key", text((*vaultpb.Use).GetKey)},
	{"version", number((*vaultpb.Use).GetVersion)},
	{"action", (*vaultpb.Use).GetAction},
	{"principal", (*vaultpb.Use).GetPrincipal},
	{"outcome", (*vaultpb.Use).GetOutcome},
	{"reason", text((*vaultpb.Use).GetReason)},
	{"request_id", text((*vaultpb.Use).GetRequestId)},
	{"count", number((*vaultpb.Use).GetCount)},
	{"missing", number((*vaultpb.Use).GetMissing)},
	{"address", (*vaultpb.Use).GetAddress},
	{"key_id", (*vaultpb.Use).GetKeyId},
}

// Keys has what the catalog knows about a key. A column that the inventory report also has is named as it is there.
var Keys = []Column[*vaultpb.Key]{
	{"name", text((*vaultpb.Key).GetName)},
	{"id", (*vaultpb.Key).GetId},
	{"algorithm", (*vaultpb.Key).GetAlgorithm},
	{"kind", (*vaultpb.Key).GetKind},
	{"class", text((*vaultpb.Key).GetClass)},
	{"state", (*vaultpb.Key).GetState},
	{"owner", text(func(k *vaultpb.Key) string { return string(fsm.ShortName(k.GetOwner())) })},
	{"primary_version", number((*vaultpb.Key).GetPrimaryVersion)},
	{"created", instant((*vaultpb.Key).GetCreatedAt)},
	{"last_used", instant(advice.LastUse)},
	{"due", instant(func(k *vaultpb.Key) *timestamppb.Timestamp {
		if dates := advice.KeyDates(k); len(dates) > 0 {
			return timestamppb.New(dates[0].At)
		}
		return nil
	})},
	{"due_what", func(k *vaultpb.Key) string {
		if dates := advice.KeyDates(k); len(dates) > 0 {
			return string(dates[0].Event)
		}
		return ""
	}},
	{"exportable", (*vaultpb.Key).GetExportable},
	{"description", text((*vaultpb.Key).GetDescription)},
	{"purpose", text((*vaultpb.Key).GetPurpose)},
	{"labels", func(k *vaultpb.Key) string {
		var pairs []string
		for _, l := range k.GetLabels() {
			pairs = append(pairs, l.GetName()+"="+l.GetValue())
		}
		return strings.Join(pairs, ", ")
	}},
}

// valueLike matches what a spreadsheet would convert to a number, a date, a time or a truth value: 007, 1e5, 2026/01, mar-1, true.
// Spreadsheets differ by locale, so it matches a little more than any one of them converts.
var valueLike = func() *lazyregexp.Regexp {
	const (
		months = `jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|(nov|dec)(ember)?`
		filler = `[\s\p{Z}\p{Sc}.,:/%()+-]|` + months
	)
	return lazyregexp.New(`(?i)^(\s*(true|false)\s*|(` + filler + `)*\p{Nd}(\p{Nd}|[et][+-]?\d|[ap]m|` + filler + `)*)$`)
}()

// text is for a cell that users choose. It marks the cell as text where a spreadsheet would lose its spelling.
func text[T any](of func(T) string) func(T) string {
	return func(row T) string { return marked(of(row)) }
}

func marked(cell string) string {
	if valueLike.MatchString(cell) {
		return "'" + cell
	}
	return cell
}

func number[T any, N uint32 | uint64](of func(T) N) func(T) string {
	return func(row T) string { return strconv.FormatUint(uint64(of(row)), 10) }
}

// instant has a fixed width, so that a spreadsheet sorts times correctly as text.
func instant[T any](of func(T) *timestamppb.Timestamp) func(T) string {
	return func(row T) string {
		if at := of(row); at != nil {
			return plain.Stamp(at.AsTime())
		}
		return ""
	}
}
