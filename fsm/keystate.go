package fsm

import (
	"fmt"
	"slices"
)

var stateNames = [...]string{
	StateUnknown: "unknown", StatePreActive: "pre-active", StateActive: "active", StateSuspended: "suspended",
	StateDeactivated: "deactivated", StateCompromised: "compromised", StateDestroyScheduled: "destroy-scheduled",
	StateDestroying: "destroying", StateDestroyed: "destroyed", StateDestroyedCompromised: "destroyed-compromised",
}

// String is the state's name as users, events and the API write it.
func (s KeyState) String() string {
	if int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("state %d", uint8(s))
}

// StateNamed returns the state that String writes as the given name, or StateUnknown.
func StateNamed(name string) KeyState { return KeyState(max(slices.Index(stateNames[:], name), 0)) }

// Ended reports whether a version in this state is deactivated, compromised, or on its way to destruction.
func (s KeyState) Ended() bool { return s == StateDeactivated || s == StateCompromised || s.Doomed() }

// Doomed reports whether the destruction of a version is scheduled, under way or done.
func (s KeyState) Doomed() bool {
	return s == StateDestroyScheduled || s == StateDestroying || s.Destroyed()
}

// String is the barrier's state as users see it; empty for none.
func (b BarrierState) String() string {
	switch b {
	case BarrierPending:
		return "pending"
	case BarrierDone:
		return "done"
	default:
		return ""
	}
}
