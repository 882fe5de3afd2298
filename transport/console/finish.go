package console

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// finishable reports whether a version was replaced and still has its material.
func finishable(k *vaultpb.Key, v *vaultpb.KeyVersion) bool {
	return v.GetVersion() < k.GetPrimaryVersion() && fsm.StateNamed(v.GetState()) < fsm.StateDestroying
}

func signedOff(v *vaultpb.KeyVersion) bool {
	return v.GetFinish().GetSignedOffAt() != nil && v.GetFinish().GetWithdrawnAt() == nil
}

// periodEnded reports whether a recipient period is what keeps a version from decrypting.
func periodEnded(v *vaultpb.KeyVersion) bool {
	return v.GetProcessingEndedAt() != nil && fsm.StateNamed(v.GetState()) == fsm.StateDeactivated
}
