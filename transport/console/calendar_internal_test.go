package console

import (
	"slices"
	"strings"
	"testing"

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
