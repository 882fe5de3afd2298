package advice

import (
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// MasterKey says whether the master key is post-quantum and, if it is not, how to change that. It is empty before the first ceremony.
// A classical master key is not a warning or an alert: it is what every cluster of an earlier release has.
func MasterKey(s *vaultpb.StatusReply) string {
	switch {
	case s.GetMasterGeneration() == 0:
		return ""
	case s.GetMasterPostQuantum() && s.GetRotation().GetFirstPostQuantum():
		return "post-quantum since " + plain.Day(s.GetMasterPostQuantumSince().AsTime()) +
			"; for older keys, see: conclave help rotate-master"
	case s.GetMasterPostQuantum():
		return "post-quantum"
	}
	return "not post-quantum; run: conclave ceremony rotate-master"
}

// FirstPostQuantum says what remains to be done after the rotation that makes the master key post-quantum. It is empty for any other.
func FirstPostQuantum(r *vaultpb.Rotation) string {
	if !r.GetFirstPostQuantum() {
		return ""
	}
	return "The master key is now post-quantum, but older backups still expose the existing keys to a quantum computer. An administrator " +
		"should rotate those keys, and export each node's log key again: conclave help rotate-master"
}
