package console

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestAFindingLinksToItsDatesInTheCalendar(t *testing.T) {
	links := map[string]string{"keys-ending": "alert=keys-ending", "administrator-ending": "days=30", "node-alone": ""}
	for _, rule := range alert.Rules {
		if strings.HasPrefix(rule.Next, "conclave report calendar") {
			links[rule.Name] = "alert=" + rule.Name
		}
	}
	for _, name := range datedAlerts {
		if !slices.ContainsFunc(alert.Rules, func(rule alert.Rule) bool { return rule.Name == name }) {
			t.Errorf("there is no alert %s", name)
		}
	}
	for name, query := range links {
		var page strings.Builder
		if err := templates().ExecuteTemplate(&page, "finding", finding{Name: name, Lines: []string{"what"}}); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(page.String(), `href="/console/calendar?`+query) != (query != "") {
			t.Errorf("%s is shown as %s", name, &page)
		}
	}
}

func TestTheCalendarColoursOnlyWhatIsDueSoon(t *testing.T) {
	in := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(time.Now().Add(d)) }
	for entry, want := range map[*vaultpb.CalendarEntry]badge{
		{EndsAt: in(90 * day)}:                                          {"plain", "later"},
		{EndsAt: in(29 * day)}:                                          {"plain", "later"},
		{EndsAt: in(13 * day)}:                                          {"warn", "to do"},
		{EndsAt: in(29 * day), Key: "k"}:                                {"warn", "to do"},
		{EndsAt: in(31 * day), Key: "k"}:                                {"plain", "later"},
		{EndsAt: in(90 * day), Alert: "roots-ending", Severity: notice}: {"warn", "to do"},
		{EndsAt: in(day), RenewsItself: true, Detail: "replaced"}:       {"plain", "replaced"},
	} {
		if got := calendarEntryOf(entry).Badge(); got != want {
			t.Errorf("%v has the badge %v, want %v", entry, got, want)
		}
	}
}
