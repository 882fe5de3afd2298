package access

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestApproversAreToldOfEveryControlThatEndsVersions(t *testing.T) {
	told := map[string]bool{}
	for _, result := range classResults {
		told[result.control] = true
	}
	for c := range fsm.Controls() {
		ends := c.HasAny(fsm.DeactivatesVersions | fsm.EndsDecryption | fsm.DestroysVersions)
		if ends != told[c.Name] {
			t.Errorf("%s ends versions: %t; it has a sentence in classResults: %t", c.Name, ends, told[c.Name])
		}
	}
}
