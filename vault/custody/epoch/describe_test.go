package epoch_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func TestCustodiansAreToldWhenAnAnswerContainsTheirShare(t *testing.T) {
	var r epoch.Request
	r.Begin.Roster.Nodes = []fsm.RosterNode{{ID: "n1", IdentityKey: []byte("key")}}
	r.Chain = append(r.Chain, r.Begin.Roster)
	if text := r.Describe(); strings.Contains(text, "your share") {
		t.Errorf("a recovery takes no share, but says:\n%s", text)
	}
	r.Generation = 1
	if text := r.Describe(); !strings.Contains(text, "your share") {
		t.Errorf("a restore does not mention the share:\n%s", text)
	}
}
