package advice

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/vault/alert"
)

func TestEveryWarningIsARowOfTheTable(t *testing.T) {
	for _, d := range details {
		if !slices.ContainsFunc(alert.Rules, func(r alert.Rule) bool { return r.Name == d.condition }) {
			t.Errorf("alert.Rules has no %s", d.condition)
		}
	}
}
