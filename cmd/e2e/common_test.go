package e2e_test

import (
	"slices"
	"testing"
)

// common are the tests that do no harm to their cluster.
var common = []struct {
	name string
	run  func(*testing.T, *devCluster)
}{
	{"DevLeavesWhatTheContractSays", devContract},
	{"DevRunsOncePerFolder", devOnce},
	{"LifeOfAKey", lifeOfAKey},
	{"ClassesAndDates", classesAndDates},
	{"DestructionWaits", destroyWait},
	{"Compromise", compromised},
	{"CompromisedDataIsNotLost", compromisedData},
	{"Revoke", revoked},
	{"VersionsHaveStatesOfTheirOwn", versions},
	{"BadArguments", badArguments},
	{"ClassesForceControls", classes},
	{"BudgetsAreSharedByAllNodes", budgets},
	{"OpensslVerifies", signatures},
	{"Digests", digests},
	{"SchemesOfRSA", schemes},
	{"OldSignaturesVerify", rotated},
	{"Encryption", encryption},
	{"Sizes", sizes},
	{"DataKeys", dataKeys},
	{"Macs", macs},
	{"OpensslAgrees", agreements},
	{"Encapsulations", encapsulations},
	{"OpensslEncrypts", decryptionKeys},
	{"KeysComeInAndGoOut", inAndOut},
	{"OperationsFitKeys", wrongKind},
	{"KeysAreUsableAtOnceEverywhere", usableAtOnce},
	{"ADemandedIndexIsThereOrRefused", demandedIndex},
	{"UsersSeeTheirKeys", usersSeeTheirKeys},
	{"RolesAreTakenAway", rolesAreTakenAway},
	{"StrangersAreRefused", strangersAreRefused},
	{"OldTLSIsRefused", oldTLS},
	{"GarbageIsSurvived", garbageIsSurvived},
	{"OversizedMessagesAreRefused", oversized},
	{"JoiningNeedsTheRightToken", joinRefusals},
}

// TestCommon runs them all on one cluster. The short form has what a user meets first.
func TestCommon(t *testing.T) {
	t.Parallel()
	c := dev(t)
	if testing.Short() {
		inTurn(t, c, "DevLeavesWhatTheContractSays", "LifeOfAKey", "RolesAreTakenAway")
		return
	}
	inTurn(t, c)
	t.Run("TheManualOfEveryDay", func(t *testing.T) { everyDay(t, c) })
	t.Run("TheManualOfFilesAndBulk", func(t *testing.T) { filesAndBulk(t, c) })
	t.Run("TheManualOfReports", func(t *testing.T) { reports(t, c) })
}

// TestCommonOnSoftHSM is the same on PKCS#11 tokens, one for each node: whatever holds for the embedded token holds there.
func TestCommonOnSoftHSM(t *testing.T) {
	t.Parallel()
	softHSM(t)
	inTurn(t, dev(t, "--hsm", "softhsm"))
}

// TestCommonOnAMixedCluster: two SoftHSM tokens and an embedded one share all keys.
func TestCommonOnAMixedCluster(t *testing.T) {
	t.Parallel()
	softHSM(t)
	c := dev(t, "--hsm", "soft,softhsm,softhsm")
	t.Run("Devices", func(t *testing.T) { devices(t, c) })
	inTurn(t, c, "OpensslVerifies", "SchemesOfRSA", "OldSignaturesVerify", "Encryption", "DataKeys", "Macs",
		"OpensslAgrees", "KeysAreUsableAtOnceEverywhere", "KeysComeInAndGoOut")
}

// inTurn runs the named common tests, or all. Parallel subtests would queue behind every other test, and their cluster would use CPU
// all that time.
func inTurn(t *testing.T, c *devCluster, only ...string) {
	for _, test := range common {
		if len(only) != 0 && !slices.Contains(only, test.name) {
			continue
		}
		t.Run(test.name, func(t *testing.T) { test.run(t, c) })
	}
}
