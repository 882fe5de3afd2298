// Package keyops says which operations each kind of key supports. The guard enforces this table, and reports, the console and
// the CLI show it. Whether a key's state or a caller's rights allow an operation is decided elsewhere (fsm, vault/policy).
package keyops

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// Set is the operations of one kind of key. Callers must not modify it.
type Set struct {
	// All lists the operations in the order in which they are shown. Export is left out: the class and the version decide that.
	All []fsm.Action
	// Main is the operation that the private or secret key exists for, and that an attacker who has the key gains.
	Main fsm.Action
}

// families is the table. A new operation is added to the rows of the keys that support it, and to no other list.
var families = map[hsm.Family]Set{
	hsm.FamilyCipher:      {[]fsm.Action{fsm.OpEncrypt, fsm.OpDecrypt, fsm.OpDataKey, fsm.OpRewrap}, fsm.OpDecrypt},
	hsm.FamilyMAC:         {[]fsm.Action{fsm.OpMAC, fsm.OpVerifyMAC}, fsm.OpMAC},
	hsm.FamilySign:        {[]fsm.Action{fsm.OpSign, fsm.OpVerify}, fsm.OpSign},
	hsm.FamilyDecrypt:     {[]fsm.Action{fsm.OpEncryptPublic, fsm.OpDecrypt}, fsm.OpDecrypt},
	hsm.FamilyAgree:       {[]fsm.Action{fsm.OpDerive}, fsm.OpDerive},
	hsm.FamilyDecapsulate: {[]fsm.Action{fsm.OpEncapsulate, fsm.OpDecapsulate}, fsm.OpDecapsulate},
}

// issuers replaces the family's row for a key that issues certificates or tokens. fsm refuses every other signature with such a key.
var issuers = Set{[]fsm.Action{fsm.OpIssue, fsm.OpIssueCA, fsm.OpVerify}, fsm.OpIssue}

// Of returns the operations of a key with the given algorithm. Issues is what the key issues, or empty for an ordinary key.
// The set is empty for an ordinary key whose algorithm this program does not know.
func Of(algorithm, issues string) Set {
	if issues != "" {
		return issuers
	}
	return families[hsm.Algorithm(algorithm).Family()]
}

// objects replaces the family's row for a key that is a KMIP object. fsm refuses every other use of such a key, and this one of any other.
var objects = Set{[]fsm.Action{fsm.OpFetch}, fsm.OpFetch}

// OrObject returns the operations of a KMIP object if the key is one, and else the set itself.
func (s Set) OrObject(is bool) Set {
	if is {
		return objects
	}
	return s
}

// Has reports whether the operation is in the set.
func (s Set) Has(op fsm.Action) bool { return slices.Contains(s.All, op) }

// Granted returns the operation of the set that a grant of the given action allows, or the empty action. For example, a grant
// of key.encrypt allows key.encrypt-public with an RSA key.
func (s Set) Granted(action fsm.Action) fsm.Action {
	for _, op := range s.All {
		if op.Granted() == action {
			return op
		}
	}
	return ""
}

// Fits reports whether the algorithm can perform the operation. An operation that no family lists, such as an export or one of
// the cluster's own uses, fits every algorithm.
func Fits(op fsm.Action, algorithm string) bool {
	return Of(algorithm, "").Has(op) || !listed[op]
}

var listed = func() map[fsm.Action]bool {
	all := map[fsm.Action]bool{}
	for _, set := range families {
		for _, op := range set.All {
			all[op] = true
		}
	}
	return all
}()
