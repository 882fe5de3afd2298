package console

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/internal/keydates"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// maxDates is the largest page of the calendar.
const maxDates = 10_000

// keyEnd is a coming date that takes something from a key unless a person acts.
type keyEnd struct {
	calendarEntry
	Label, Effect string
}

// keyEndOf reports false for other entries. Destructions, CAs and harmful rotations have their own warnings.
func keyEndOf(e *vaultpb.CalendarEntry) (keyEnd, bool) {
	end := keyEnd{calendarEntry: calendarEntryOf(e)}
	switch {
	case e.GetAlert() == "versions-ending-in-use":
		end.Label = "version in use stops"
		end.Effect = "It will be deactivated, and a caller who still names it will be refused."
	case e.GetKind() == "deactivation":
		end.Label = "stops"
		end.Effect = "It will be deactivated and no version takes over, so the key will no longer sign, encrypt or compute MACs."
	case e.GetKind() == "recipient-period":
		end.Label = "processing ends"
		end.Effect = "Its recipient period will end. After that, what it has protected can be decrypted or verified only by exception."
	case e.GetKind() == "address-end":
		end.Label = "address ends"
		end.Effect = "It will no longer be able to spend from its address."
	}
	return end, end.Label != "" && !e.GetEnded()
}

// datedKey is a key with what the calendar says about its next 30 days.
type datedKey struct {
	*vaultpb.Key
	Ends      []keyEnd // the earliest of each label, by date
	Unchecked bool     // a period ends soon, and the calendar could not say whether that needs a person
}

// Badges shows a standing of the key or of one of its versions. It is not green while the key needs a person.
func (k datedKey) Badges(standing string) []badge {
	all := standingBadges(standing)
	for i, b := range all {
		if b.Tone == "good" && (len(k.Ends) > 0 || k.Unchecked) {
			all[i].Tone = "plain"
		}
	}
	return all
}

func endsSoon(k *vaultpb.Key) bool {
	return k.GetObject() != nil || slices.ContainsFunc(advice.KeyDates(k), func(d keydates.Date) bool {
		ends := d.Event == keydates.OriginatorEnd || d.Event == keydates.RecipientEnd
		return ends && time.Until(d.At) <= dueWithin
	})
}

// dated asks the calendar, because only the node knows whether a version takes over, and whether data needs an old one.
// That call reaches every node, so it is made only if a period of one of the keys ends soon, or a KMIP client may have set a date.
func (v *visit) dated(keys ...*vaultpb.Key) (all []datedKey) {
	var ends map[string][]keyEnd
	var complete bool
	if slices.ContainsFunc(keys, endsSoon) {
		ends, complete = v.keyEnds()
	}
	for _, k := range keys {
		all = append(all, datedKey{Key: k, Ends: ends[k.GetName()], Unchecked: !complete && endsSoon(k)})
	}
	return all
}

// keyEnds returns no error, because a key's page and its buttons must work without the calendar.
func (v *visit) keyEnds() (byKey map[string][]keyEnd, complete bool) {
	v, cancel := v.limited(scanTime)
	defer cancel()
	query := &vaultpb.ListCalendarRequest{Within: durationpb.New(dueWithin), NeedsWork: true, PageSize: maxDates}
	reply, err := v.ListCalendar(v.ctx(), query)
	byKey = map[string][]keyEnd{}
	for _, e := range reply.GetItems() {
		end, warns := keyEndOf(e)
		repeated := slices.ContainsFunc(byKey[e.GetKey()], func(earlier keyEnd) bool { return earlier.Label == end.Label })
		if warns && !repeated {
			byKey[e.GetKey()] = append(byKey[e.GetKey()], end)
		}
	}
	return byKey, err == nil && reply.GetNextPageToken() == ""
}
