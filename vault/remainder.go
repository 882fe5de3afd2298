package vault

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// Remainder is what the record shows of the work that has not moved from a version to a later one. It can show that an idle
// version is needed, but never that it is not: the record may have gaps, and one value may be rewrapped twice.
type Remainder struct {
	Writes, Rewraps uint64
	Signers         uint32      // who never signed with a later version
	Callers         []fsm.Actor // those signers, or the writers if there are more writes than rewraps
}

// writes are the operations whose results only the same version's secret opens or verifies. A rewrap is recorded as an
// encryption by the version that it moves the value to.
var writes = []fsm.Action{fsm.OpEncrypt, fsm.OpDataKey, fsm.OpEncryptPublic, fsm.OpEncapsulate, fsm.OpMAC}

// remaindersOf returns the remainder of each version of a key.
func remaindersOf(k *fsm.Key, record UseRecord) map[fsm.Version]Remainder {
	all := map[fsm.Version]Remainder{}
	signedLater := map[fsm.Actor]bool{}
	canWrite := slices.ContainsFunc(writes, func(op fsm.Action) bool { return keyops.Fits(op, k.Algorithm) })
	for _, v := range slices.Backward(k.Versions) {
		var r Remainder
		var writers []fsm.Actor
		use := record.Of(k.ID, v.Version)
		if canWrite {
			r.Writes = use.Overflow.Count // these uses have no action, so any of them may be a write
		}
		for _, c := range use.Callers {
			switch {
			case slices.Contains(writes, c.Action):
				r.Writes += c.Count
				writers = append(writers, c.Who)
			case c.Action == fsm.OpRewrap:
				r.Rewraps += c.Count
			case c.Action == fsm.OpSign:
				if !signedLater[c.Who] && v.State.Accepts(fsm.ActionDeactivate) {
					r.Signers++
					r.Callers = append(r.Callers, c.Who)
				}
				signedLater[c.Who] = true
			}
		}
		if r.Writes > r.Rewraps {
			r.Callers = append(r.Callers, writers...)
		}
		slices.Sort(r.Callers)
		r.Callers = slices.Compact(r.Callers)
		all[v.Version] = r
	}
	return all
}
