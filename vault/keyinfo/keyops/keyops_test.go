package keyops_test

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// The guard would let an operation that is missing from the table through with any key, and no report would show it.
func TestEveryOperationOfUsersIsListed(t *testing.T) {
	for d := range fsm.Deeds() {
		if !d.Uses() || d.Who == fsm.Nodes || d.Action == fsm.OpExport {
			continue
		}
		supported := false
		for kind := range fsm.KeyKinds() {
			supported = supported || kind.Allows(d.Action) && slices.ContainsFunc(hsm.Algorithms(), func(a hsm.Algorithm) bool {
				return keyops.Of(string(a), kind).Granted(d.Action.Granted()) != ""
			})
		}
		if !supported {
			t.Errorf("no key supports %s: add it to the table in keyops.go", d.Action)
		}
	}
}

func TestEveryAlgorithmHasAMainOperation(t *testing.T) {
	for _, a := range hsm.Algorithms() {
		if set := keyops.OfAlgorithm(string(a)); !set.Has(set.Main) || !set.Main.Deed().Has(fsm.NeedsMaster) {
			t.Errorf("%s: %q is not an operation of its private or secret key", a, set.Main)
		}
	}
}

func TestFits(t *testing.T) {
	for _, c := range []struct {
		op        fsm.Action
		algorithm string
		want      bool
	}{
		{fsm.OpSign, "ed25519", true},
		{fsm.OpSign, "aes-256-gcm", false},
		{fsm.OpSign, "unknown", false},
		{fsm.OpEncrypt, "rsa-3072-oaep", false},
		{fsm.OpEncryptPublic, "rsa-3072-oaep", true},
		{fsm.OpExport, "aes-256-gcm", true},
		{fsm.OpIssue, "ed25519", true},
	} {
		if got := keyops.Fits(c.op, c.algorithm); got != c.want {
			t.Errorf("Fits(%s, %s) = %t", c.op, c.algorithm, got)
		}
	}
}

func TestGrantedFindsTheFormThatTheKeySupports(t *testing.T) {
	for algorithm, want := range map[string]fsm.Action{"aes-256-gcm": fsm.OpEncrypt, "rsa-3072-oaep": fsm.OpEncryptPublic, "ed25519": ""} {
		if got := keyops.OfAlgorithm(algorithm).Granted(fsm.OpEncrypt); got != want {
			t.Errorf("%s: got %q, want %q", algorithm, got, want)
		}
	}
}
