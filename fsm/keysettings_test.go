package fsm_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestAKeyIsCheckedAgainstItsClassWithoutState(t *testing.T) {
	limit := fsm.UseLimit{Per: time.Hour}
	limit.Operations = 10
	for want, class := range map[string]fsm.Class{
		"does not allow ed25519": {Algorithms: []string{"aes-256-gcm"}},
		"is more than class":     {Budget: fsm.Budget{Operations: 9, Period: time.Hour}},
		"without a quorum":       {DecryptWithoutQuorum: time.Hour},
	} {
		if err := fsm.ValidKeyInClass(class, "ed25519", limit); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if err := fsm.ValidKeyInClass(fsm.Class{Budget: fsm.Budget{Operations: 10, Period: time.Hour}}, "ed25519", limit); err != nil {
		t.Error(err)
	}
}
