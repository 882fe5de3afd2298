package advice

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Decrypts reports whether the end of a recipient period makes what a key protects unreadable. Signatures still verify.
func Decrypts(k *vaultpb.Key) bool {
	is := KindOf(k)
	ordinary := fsm.Key{Algorithm: k.GetAlgorithm()}
	return (ordinary.Processes() && is.Allows(fsm.OpDecrypt)) || is.Allows(fsm.OpTangRecover) || is.HasFetchableSecret()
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

// AgreementStopped reports whether a version was deactivated while that still ended key agreement, and has not been reopened.
func AgreementStopped(v *vaultpb.KeyVersion) bool {
	return v.GetAgreementStopped() && fsm.StateNamed(v.GetState()) == fsm.StateDeactivated
}

// Reopening points to key reopen if a rule that no longer applies keeps some versions from opening their data, or returns "".
func Reopening(k *vaultpb.Key, now time.Time) string {
	var ended, stopped []uint32
	for _, v := range k.GetVersions() {
		switch end := v.GetRecipientPeriodEndsAt(); {
		case end != nil && !end.AsTime().After(now):
		case AgreementStopped(v):
			stopped = append(stopped, v.GetVersion())
		case v.GetProcessingEndedAt() != nil && fsm.StateNamed(v.GetState()) == fsm.StateDeactivated:
			ended = append(ended, v.GetVersion())
		}
	}
	reopen := suggest.Command("conclave key reopen %s --reason WHY", k.GetName())
	switch {
	case len(stopped) > 0:
		all := slices.Sorted(slices.Values(slices.Concat(stopped, ended)))
		return "warning: key agreement with " + VersionRanges(all) + " of " + k.GetName() +
			" was stopped earlier; if stored data needs it, run: " + reopen
	case len(ended) > 0 && Decrypts(k):
		return "warning: an earlier recipient period has ended decryption with " + VersionRanges(ended) + " of " + k.GetName() +
			", and a change of class does not undo that; if stored data needs it, run: " + reopen
	}
	return ""
}
