package incident

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The states of a step.
const (
	ToDo      = "to do"
	NotNeeded = "not needed"
	// Yours marks a step that is left to a person.
	Yours = "yours"
)

// Suspend is the first step: it stops the key, and can be undone.
func Suspend(key *vaultpb.Key) *vaultpb.IncidentStep {
	inUse := anyVersion(key, func(s fsm.KeyState) bool { return s.Accepts(fsm.ActionSuspend) })
	suspended := fsm.StateNamed(key.GetState()) == fsm.StateSuspended
	return step("suspend", inUse && !suspended, suggest.Command("conclave key suspend %s --reason TEXT", key.GetName()))
}

// Record is the second step: it marks every version as compromised, and refuses their signatures if that is asked for.
func Record(key *vaultpb.Key, refuseSignatures bool) *vaultpb.IncidentStep {
	unrecorded := anyVersion(key, func(s fsm.KeyState) bool { return s.After(fsm.ActionCompromise) == fsm.StateCompromised })
	command := suggest.Args("conclave key revoke %s --reason key-compromise", key.GetName())
	if refuseSignatures {
		return step("record", unrecorded || len(stillVerifying(key)) > 0, command.With("--refuse-signatures").String())
	}
	return step("record", unrecorded, command.String())
}

// stillVerifying lists the compromised versions whose signatures are not refused.
func stillVerifying(key *vaultpb.Key) (numbers []string) {
	for _, v := range key.GetVersions() {
		if v.GetCompromisedAt() != nil && !v.GetSignaturesRefused() {
			numbers = append(numbers, fmt.Sprint(v.GetVersion()))
		}
	}
	return numbers
}

// Rotate is the third step. It is nil if the cluster cannot create the key's next version.
func Rotate(key *vaultpb.Key) *vaultpb.IncidentStep {
	if advice.KindOf(key).Rotation < fsm.RotatesByHand || (key.GetNoRotation() && key.GetSource() == "") {
		return nil
	}
	return step("rotate", true, suggest.Command("conclave key rotate %s", key.GetName()))
}

// EndTrial precedes Rotate for a moved key that does not rotate yet, and is nil for any other key. It does not ask the key's source, which
// may be where the key was stolen.
func EndTrial(key *vaultpb.Key) *vaultpb.IncidentStep {
	if !key.GetNoRotation() || key.GetSource() == "" {
		return nil
	}
	return step("end trial", true, suggest.Command("conclave key allow-rotation %s --source-gone", key.GetName()))
}

// Replace lists those of EndTrial and Rotate that apply to the key.
func Replace(key *vaultpb.Key) []*vaultpb.IncidentStep {
	return slices.DeleteFunc([]*vaultpb.IncidentStep{EndTrial(key), Rotate(key)}, func(s *vaultpb.IncidentStep) bool { return s == nil })
}

func containment(key *vaultpb.Key) []*vaultpb.IncidentStep {
	return append([]*vaultpb.IncidentStep{Suspend(key), Record(key, false)}, Replace(key)...)
}

func step(name string, needed bool, command string) *vaultpb.IncidentStep {
	if !needed {
		return &vaultpb.IncidentStep{Step: name, State: NotNeeded, Command: command}
	}
	return &vaultpb.IncidentStep{Step: name, State: ToDo, Command: command}
}

func anyVersion(key *vaultpb.Key, matches func(fsm.KeyState) bool) bool {
	return slices.ContainsFunc(key.GetVersions(), func(v *vaultpb.KeyVersion) bool { return matches(fsm.StateNamed(v.GetState())) })
}
