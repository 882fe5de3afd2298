package report

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

func TestCycloneDXKnowsEveryAlgorithmAndState(t *testing.T) {
	for _, a := range hsm.Algorithms() {
		if got := algorithms[string(a)].keyType(); got != map[bool]string{false: "secret-key", true: "private-key"}[a.Asymmetric()] {
			t.Errorf("%s has keys of the type %q", a, got)
		}
	}
	for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
		if materialStates[state.String()] == "" {
			t.Errorf("the state %s has no translation", state)
		}
	}
}
