package advice

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// MasterKey says whether the master key is post-quantum and, if it is not, how to change that. It is empty before the first ceremony.
// A classical master key is not a warning or an alert: it is what every cluster of an earlier release has.
func MasterKey(s *vaultpb.StatusReply) string {
	switch {
	case s.GetMasterGeneration() == 0:
		return ""
	case s.GetMasterPostQuantum():
		return "post-quantum"
	case s.GetFeatureLevel() < fsm.PostQuantumLevel: // a rotation would make another classical one
		return "not post-quantum; after conclave level raise, run: conclave ceremony rotate-master"
	}
	return "not post-quantum; run: conclave ceremony rotate-master"
}
