package alert_test

import (
	"os"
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
