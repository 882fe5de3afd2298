package alert_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/vault/health/alert"
)

func TestThePrometheusRulesAreCurrent(t *testing.T) {
	const file = "../../../scripts/package/monitoring/alerts.yml"
	want := alert.PrometheusRules()
	if os.Getenv("CONCLAVE_GENERATE") != "" {
		if err := os.WriteFile(file, []byte(want), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is not current (%v); run: make generate", file, err)
	}
}

// The part prometheus runs these tests, but it is not in CI, so a new rule would otherwise be merged without one.
func TestEachPrometheusRuleHasATest(t *testing.T) {
	const file = "../../../scripts/package/monitoring/alerts_test.yml"
	tests, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	rules := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(alert.PrometheusRules(), -1)
	if len(rules) == 0 {
		t.Fatal("there are no rules")
	}
	for _, rule := range rules {
		if !strings.Contains(string(tests), `"`+rule[1]+`"`) {
			t.Errorf("%s fires in no test of %s", rule[1], file)
		}
	}
}
