package console

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// datedAlerts have entries in the calendar whenever they are raised. That leaves out destruction-done, whose key may be gone.
var datedAlerts = []string{
	"addresses-ending", "aws-mac-keys-rotating", "renewals-blocked",
	"clients-ending", "clients-lapsed", "kmip-clients-ending", "aws-credentials-ending",
	"external-cas-ending", "approvers-ending", "drills-overdue", "reviews-overdue",
	"authority-ending", "node-certificate-ending", "host-certificate-ending", "issuers-ending",
	"roots-ending", "keys-ending", "keys-lapsed", "versions-ending", "versions-ended",
	"decryption-ending", "decryption-ended", "destruction-coming", "versions-running-out",
	"keys-running-out", "identities-running-out", "versions-ending-in-use",
}

// Dates returns the address of the finding's entries in the calendar, or "".
func (f finding) Dates() string {
	switch {
	case f.Name == "administrator-renewal-due" || f.Name == "administrator-ending": // one finding stands for both alerts
		return to("calendar", "days", 30, "work", "on")
	case slices.Contains(datedAlerts, f.Name):
		return to("calendar", "alert", f.Name)
	}
	return ""
}

type calendarView struct {
	Days        int
	Periods     []int // that the form offers, in days
	Work, Alert string
	Entries     []calendarEntry
	Gaps        []string
	Next        string
}

type calendarEntry struct {
	*vaultpb.CalendarEntry
	Title, RunBy string
	Details      []string
}

func calendarEntryOf(e *vaultpb.CalendarEntry) calendarEntry {
	return calendarEntry{e, advice.CalendarName(e), advice.CalendarRunBy(e), advice.CalendarDetails(e)}
}

// badge is a few words and their colour.
type badge struct{ Tone, Text string }

// Badge has a colour only if a person must act soon.
func (e calendarEntry) Badge() badge {
	switch {
	case e.GetSeverity() == critical:
		return badge{"bad", "urgent"}
	case e.GetDetail() == "replaced" && e.GetRenewsItself() && e.GetSeverity() != "warning":
		return badge{"plain", "replaced"}
	case e.GetRenewsItself() && e.GetSeverity() != "warning":
		return badge{"plain", "automatic"}
	case e.GetDetail() == "never used": // the API has no other mark for a version that protects nothing
		return badge{"plain", "unused"}
	case e.GetEnded():
		return badge{"bad", "ended"}
	case e.GetSeverity() == "warning":
		return badge{"bad", "act now"}
	case e.GetAlert() == "" && !e.soon():
		return badge{"plain", "later"}
	}
	return badge{"warn", "to do"}
}

// renewWithin is shorter than a token's usual 30 days, so that a new credential has no colour.
const renewWithin = 14 * day

// soon gives a key's dates the same notice as the key's page does.
func (e calendarEntry) soon() bool {
	left := time.Until(e.GetEndsAt().AsTime())
	return left <= renewWithin || (e.GetKey() != "" && left <= dueWithin)
}

// calendarPage does not reload itself, because each load walks all keys and asks every node.
func calendarPage(v *visit) error {
	days, err := strconv.Atoi(cmp.Or(v.get("days"), "90"))
	if err != nil || days < 1 || days > int(fsm.MaxPeriod/day) {
		return kind.New(kind.InvalidArgument, "the period must be a number of days, from one day to 100 years", nil)
	}
	periods := []int{7, 30, 90, 365, 3650, days}
	slices.Sort(periods)
	view := calendarView{Days: days, Periods: slices.Compact(periods), Work: v.get("work"), Alert: v.get("alert")}
	reply, err := v.ListCalendar(v.ctx(), &vaultpb.ListCalendarRequest{
		Within: durationpb.New(time.Duration(days) * day), NeedsWork: view.Work != "", Alert: view.Alert,
		PageToken: v.get("after"), PageSize: pageSize,
	})
	if err != nil {
		return err
	}
	view.Gaps = advice.CalendarGaps(reply)
	view.Next = reply.GetNextPageToken()
	for _, e := range reply.GetItems() {
		view.Entries = append(view.Entries, calendarEntryOf(e))
	}
	return v.render("calendar", frame{Title: "Calendar", Section: "calendar"}, view)
}
