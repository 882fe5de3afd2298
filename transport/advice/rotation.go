package advice

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	uncertifiedVersion = "a new version issues nothing until it gets a certificate (conclave ca create)"
	unpublishedVersion = "a new version signs before relying parties have its public key, so they refuse its signatures until they fetch it"
	anotherAddress     = "a new version has another address, and the old address may hold funds, which only its own version can spend"
	unexportedVersion  = "those who hold the exported key cannot read or verify what a new version produces, until you export that too"
)

// RotationHarm says whom a rotation of the key hurts, or returns "". ahead reports that the version is activated on a later date.
func RotationHarm(k *vaultpb.Key, ahead bool) string {
	exported := func(v *vaultpb.KeyVersion) bool { return v.GetExportedAt() != nil }
	switch {
	case k.GetIssues() == string(fsm.IssuesX509):
		return uncertifiedVersion
	case MayHoldFunds(k) && !acceptsRotation(k):
		return anotherAddress
	case slices.ContainsFunc(k.GetVersions(), exported):
		return unexportedVersion
	case ahead || k.GetPublicOnly():
	case k.GetRollsOver() && publishedSuccessor(k) != 0:
		return unpublishedVersion + "; an earlier successor is published already: to use that one, see key activate and key set-primary"
	case k.GetRollsOver():
		return unpublishedVersion + "; only the class's own rotations and key rotate --activate-at publish it first"
	case MayHoldFunds(k):
		return unpublishedVersion
	case fsm.IsSigningAlgorithm(k.GetAlgorithm()) && KindOf(k).PublishesAhead:
		return unpublishedVersion +
			"; if they fetch the whole key set, publish it first with key rotate --activate-at, or a class with --publish-before"
	case hsm.Algorithm(k.GetAlgorithm()).Asymmetric():
		return "anyone who has the public key needs the new one"
	}
	return ""
}

// publishedSuccessor returns the version that waits for relying parties to fetch it, or 0.
func publishedSuccessor(k *vaultpb.Key) uint32 {
	for _, s := range k.GetSteps() {
		if fsm.Wait(s.GetWaitsFor()) == fsm.WaitPublication {
			return s.GetVersion()
		}
	}
	return 0
}

// ScheduleHarm says whom the key's schedule hurts, or returns "".
func ScheduleHarm(k *vaultpb.Key) string {
	if risk := AddressRisk(k); risk != "" {
		return risk
	}
	scheduled := slices.ContainsFunc(k.GetSteps(), func(s *vaultpb.KeyStep) bool { return s.GetStep() == fsm.DueRotate.String() })
	harm := RotationHarm(k, k.GetRollsOver())
	switch {
	case !scheduled || harm == "":
		return ""
	case harm == uncertifiedVersion:
		harm += "; nobody does that for a schedule, so remove it with key update --rotate-every 0, and use ca create --auto-renew"
	}
	return "key " + k.GetName() + " rotates on a schedule, and " + harm
}
