// Package keypin says which keys may have a pinned public key, and how an owner states that nobody pins theirs.
//
// The calendar decides from the replicated state, and the warnings from the API's replies. Both use the rules of this package.
package keypin

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// Acceptance is the label by which a key's owner accepts its rotations, and the expiry of the versions that they replace.
// It is a label because clusters of every feature level can store one, and policy files can set it.
var Acceptance = fsm.Label{Name: "rotation", Value: "accepted"}

// Help is the command that explains how to keep a key pair.
const Help = "conclave help pinned-keys"

// AcceptCommand returns the command that gives a key the label Acceptance.
func AcceptCommand(key string) string {
	return suggest.Command("conclave key update %s --label %s", key, Acceptance.Name+"="+Acceptance.Value)
}

// Signer reports whether callers sign their own messages with such a key. Issuers publish their key sets, and wallets have no dates.
func Signer(kind *fsm.KeyKind, algorithm string) bool {
	return kind.Allows(fsm.OpSign) && fsm.IsSigningAlgorithm(algorithm)
}

// MayHoldFunds reports whether each version of such a key has a blockchain address that only this version can spend from.
// The cluster cannot see a deposit, so it does not matter whether the key was ever used.
func MayHoldFunds(kind *fsm.KeyKind, algorithm string) bool {
	return Signer(kind, algorithm) && fsm.HasAddress(algorithm)
}
