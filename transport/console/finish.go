package console

import (
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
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

// standingBadges has a badge for each part of a version's standing. It leaves out "kept", whose badge also shows the cause.
func standingBadges(standing string) (all []badge) {
	for part := range strings.SplitSeq(standing, ", ") {
		b := badge{tone(part), part}
		switch {
		case part == "kept":
			continue
		case part == advice.InUse:
			b.Tone = "good"
		case part == "locked down", part == "being destroyed", part == "duplicate compromised", strings.HasPrefix(part, advice.GoesOn):
			b.Tone = "bad"
		case strings.Contains(part, "held"), strings.HasPrefix(part, "no longer"):
			b.Tone = "warn"
		}
		all = append(all, b)
	}
	return all
}
