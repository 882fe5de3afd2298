// Package keyops says which operations a key supports: those that both its algorithm and its kind (fsm.KeyKind) allow. The guard
// enforces the algorithms' table, and reports, the console and the CLI show the result. Whether a key's state or a caller's rights
// allow an operation is decided elsewhere (fsm, vault/policy).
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

// Of returns the operations that callers can be allowed with a key of the given algorithm and kind. The kind's own uses come first,
// as grants name them. An algorithm that this program does not know adds none.
func Of(algorithm string, kind *fsm.KeyKind) (s Set) {
	for _, op := range kind.Uses {
		if !listed[op] && op != fsm.OpExport && op.Deed().Who != fsm.Nodes && !s.Has(op.Granted()) {
			s.All = append(s.All, op.Granted())
		}
	}
	family := OfAlgorithm(algorithm)
	if s.Main = family.Main; len(kind.Uses) > 0 && !listed[kind.Uses[0]] {
		s.Main = kind.Uses[0].Granted()
	}
	for _, op := range family.All {
		if kind.Allows(op) {
			s.All = append(s.All, op)
		}
	}
	if len(s.All) > 0 && !s.Has(s.Main) { // the private key is elsewhere
		s.Main = s.All[0].Granted()
	}
	return s
}

// OfAlgorithm returns the operations of an ordinary key. The set is empty if this program does not know the algorithm.
func OfAlgorithm(algorithm string) Set { return families[hsm.Algorithm(algorithm).Family()] }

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
	return OfAlgorithm(algorithm).Has(op) || !listed[op]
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
