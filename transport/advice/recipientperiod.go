package advice

import (
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Decrypts reports whether the end of a recipient period makes what a key protects unreadable. Signatures still verify.
func Decrypts(k *vaultpb.Key) bool {
	is := KindOf(k)
	ordinary := fsm.Key{Algorithm: k.GetAlgorithm()}
	return (ordinary.Processes() && is.Allows(fsm.OpDecrypt)) || is.Allows(fsm.OpTangRecover) || is.HandedOut()
}

// UnreadableOnceDeactivated lists the versions that no longer decrypt if they are deactivated at a time, because their
// recipient period is over by then. Version 0 means every version.
func UnreadableOnceDeactivated(k *vaultpb.Key, version uint32, at time.Time) (all []uint32) {
	for _, v := range k.GetVersions() {
		chosen := (version == 0 || version == v.GetVersion()) && fsm.StateNamed(v.GetState()).Accepts(fsm.ActionDeactivate)
		if end := v.GetRecipientPeriodEndsAt(); chosen && end != nil && !end.AsTime().After(at) && Decrypts(k) {
			all = append(all, v.GetVersion())
		}
	}
	return all
}

// Reopening points to key reopen if a recipient period that no longer applies has ended some versions, or returns "".
func Reopening(k *vaultpb.Key, now time.Time) string {
	var ended []uint32
	for _, v := range k.GetVersions() {
		allowed := v.GetRecipientPeriodEndsAt() == nil || v.GetRecipientPeriodEndsAt().AsTime().After(now)
		if allowed && v.GetProcessingEndedAt() != nil && fsm.StateNamed(v.GetState()) == fsm.StateDeactivated {
			ended = append(ended, v.GetVersion())
		}
	}
	if len(ended) == 0 || !Decrypts(k) {
		return ""
	}
	return "warning: an earlier recipient period has ended decryption with " + VersionRanges(ended) + " of " + k.GetName() +
		", and a change of class does not undo that; from feature level 5, run: " +
		suggest.Command("conclave key reopen %s --reason WHY", k.GetName())
}
