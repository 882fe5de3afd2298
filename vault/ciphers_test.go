package vault_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// TestEveryCipherIsBounded: the HSM takes a random nonce for each encryption, so after 2^32 of them with one key two may be the same (SP 800-38D §8.3). fsm knows the algorithms by their
// names only.
func TestEveryCipherIsBounded(t *testing.T) {
	for _, a := range hsm.Algorithms() {
		cipher := a.Family() == hsm.FamilyCipher
		if name := string(a); fsm.BoundsInvocations(name) != cipher || cipher && !fsm.Renews(name) {
			t.Errorf("%s encrypts: %t, and fsm counts its invocations: %t, renews it: %t", a, cipher, fsm.BoundsInvocations(name), fsm.Renews(name))
		}
	}
}

// A new algorithm that fsm does not know to decrypt would reach the end of its recipient period without an alert.
func TestFSMKnowsWhichAlgorithmsProcess(t *testing.T) {
	for _, a := range hsm.Algorithms() {
		ops, k := keyops.OfAlgorithm(string(a)), fsm.Key{Algorithm: string(a)}
		want := ops.Has(fsm.OpDecrypt) || ops.Has(fsm.OpVerifyMAC) || ops.Has(fsm.OpDecapsulate) || ops.Has(fsm.OpDerive)
		if k.Processes() != want {
			t.Errorf("%s: Processes is %t", a, !want)
		}
	}
}
