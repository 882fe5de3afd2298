package fsm_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// Clients choose the versions that they change by these answers.
func TestWhatClientsAskOfAState(t *testing.T) {
	const destruction = "destroy-scheduled destroying destroyed destroyed-compromised"
	leads := func(action fsm.Action, to fsm.KeyState) func(fsm.KeyState) bool {
		return func(s fsm.KeyState) bool { return s.After(action) == to }
	}
	for name, c := range map[string]struct {
		is   func(fsm.KeyState) bool
		want string
	}{
		"accepts a suspension": {func(s fsm.KeyState) bool { return s.Accepts(fsm.ActionSuspend) }, "active deactivated"},
		"becomes suspended":    {leads(fsm.ActionSuspend, fsm.StateSuspended), "active"},
		"becomes deactivated":  {leads(fsm.ActionDeactivate, fsm.StateDeactivated), "active suspended"},
		"becomes compromised":  {leads(fsm.ActionCompromise, fsm.StateCompromised), "pre-active active suspended deactivated"},
		"ended":                {fsm.KeyState.Ended, "deactivated compromised " + destruction},
		"doomed":               {fsm.KeyState.Doomed, destruction},
	} {
		var states []string
		for s := range fsm.StateDestroyedCompromised + 1 {
			if c.is(fsm.StateNamed(s.String())) {
				states = append(states, s.String())
			}
		}
		if got := strings.Join(states, " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if s := fsm.StateNamed("of a later release"); s != fsm.StateUnknown {
		t.Errorf("an unknown name is %s", s)
	}
}
