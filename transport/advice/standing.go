package advice

import (
	"cmp"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// The words of a standing that screens colour, or repeat for a key's other versions.
const (
	InUse        = "in use"
	GoesOn       = "goes on " // a day follows
	EvenIfCalled = " even if called"
)

// The values of VersionFate.remaining_use.
const (
	useDecrypt = "decrypt"
	useVerify  = "verify"
)

// useWords has the forms of a remaining use.
var useWords = map[string]struct{ does, doing string }{
	useDecrypt: {"decrypts", "decrypting"},
	useVerify:  {"verifies", "verifying"},
}

// RemainingUse returns what a deactivated version of the key still does, as a value of VersionFate.remaining_use.
func RemainingUse(k *fsm.Key) string {
	ops := keyops.OfAlgorithm(k.Algorithm)
	can := func(op fsm.Action) bool { return ops.Has(op) && k.Kind().Allows(op) }
	switch {
	case can(fsm.OpVerify) || can(fsm.OpVerifyMAC):
		return useVerify
	case k.Processes():
		return useDecrypt
	}
	return ""
}

// StillDoes says what a version does after its deactivation, such as "still decrypts". It returns "" if that is nothing.
func StillDoes(remainingUse string) string {
	if words, known := useWords[remainingUse]; known {
		return "still " + words.does
	}
	return ""
}

// VersionStanding decides the words by which every screen shows a version's state. Nodes send them as KeyVersion.standing.
//
// A version in good order is in use, decrypts or verifies only, or goes on a date. Anything else about it is always named. The parts are
// separated by ", ", with the gravest first.
func VersionStanding(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, f fsm.Fate, now fsm.Time) string {
	state := v.State
	if k.Object != nil && state == fsm.StateActive { // the dates that a KMIP client sets do not change the version's state
		if seen := k.ObjectState(now); seen < fsm.StateCompromised {
			state = seen
		}
	}
	var parts []string
	add := func(applies bool, words string) {
		if applies {
			parts = append(parts, words)
		}
	}
	add(state == fsm.StateDestroying, "being destroyed")
	add(state.Destroyed() && v.Proof != fsm.ProofTrimmed, "destroyed")
	add(v.Proof == fsm.ProofTrimmed, "trimmed")
	add(!v.CompromisedAt.IsZero() || state == fsm.StateCompromised || state == fsm.StateDestroyedCompromised, "compromised")
	add(v.SignaturesRefused, "signatures refused")
	if state >= fsm.StateDestroying {
		return strings.Join(parts, ", ")
	}
	cluster := s.Cluster()
	add(v.CompromisedAt.IsZero() && v.StolenTwin(s), "duplicate compromised")
	add(state == fsm.StateSuspended || v.Paused(), "suspended")
	add(cluster.Lockdown(k) != nil, "locked down")
	add(cluster.Hold.Holds(k), "held")
	add(s.Ledger().Unaccounted(k), "limit held")
	stopped := len(parts) > 0

	add(state == fsm.StatePreActive && !v.Unproved(), "not yet active")
	add(v.Proof == fsm.ProofOpen, "not yet proved")
	add(v.Proof == fsm.ProofFailed, "failed its proof")
	switch {
	case !f.DestroyAt.IsZero():
		add(true, goesOn(f))
		add(now.After(f.DestroyAt), "overdue")
		add(v.InUseOverridden, "with override")
	case state == fsm.StateDestroyScheduled:
		add(true, heldStanding(v))
	case stopped: // people decide by the state whether to release a key, so a deactivation is not hidden
		add(state == fsm.StateDeactivated, "deactivated")
	case state == fsm.StateActive || state == fsm.StateDeactivated:
		add(true, usableStanding(k, v, state))
	}
	add(f.Kept != nil, "kept")
	return strings.Join(parts, ", ")
}

func goesOn(f fsm.Fate) string {
	if f.CallsHold {
		return GoesOn + plain.Day(f.DestroyAt.Time())
	}
	return GoesOn + plain.Day(f.DestroyAt.Time()) + EvenIfCalled
}

// heldStanding is for a version that is scheduled for destruction, and will not be destroyed on any date.
func heldStanding(v *fsm.KeyVersion) string {
	switch {
	case v.Held == nil:
		return "destruction held"
	case v.Held.Cause == fsm.BecauseUnfinished: // it stands for several causes, which HoldCause tells apart
		return "destruction held for an officer"
	}
	return "destruction held for an officer (" + string(v.Held.Cause) + ")"
}

// usableStanding is for an active or a deactivated version that nothing else restricts.
func usableStanding(k *fsm.Key, v *fsm.KeyVersion, state fsm.KeyState) string {
	does := useWords[RemainingUse(k)].does
	periodEnded := v.Dates != nil && !v.Dates.ProcessingEndedAt.IsZero() && k.Processes()
	switch {
	// A replaced version of an issuer may still issue, and signs the status of what it has issued.
	case state == fsm.StateActive && (v.Version == k.Primary || k.Issues != "" || does == ""):
		return InUse
	case state == fsm.StateActive: // a caller who names the version can still encrypt or sign with it
		return does + " only unless named"
	case does == "":
		return "deactivated"
	case periodEnded || v.AgreementStopped:
		return "no longer " + does
	}
	return does + " only"
}

// KeyStanding returns the standing of a key's primary version, or the key's state if the reply has no versions.
func KeyStanding(k *vaultpb.Key) string { return StandingOf(k, k.GetPrimaryVersion(), k.GetState()) }

// StandingOf returns the standing of one of a key's versions, or the given state if the reply lacks it.
func StandingOf(k *vaultpb.Key, version uint32, state string) string {
	for _, v := range k.GetVersions() {
		if v.GetVersion() == version {
			return cmp.Or(v.GetStanding(), state)
		}
	}
	return state
}
