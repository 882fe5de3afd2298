package uses

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// Remainder is what the record shows of the work that has not moved from a version to a later version. It can show that an
// idle version is needed, but never that it is not needed: the record may have gaps, and one value may be rewrapped twice.
type Remainder struct {
	Writes, Rewraps uint64
	Signers         uint32      // callers who never signed with a later version
	Callers         []fsm.Actor // those signers, or the writers if there are more writes than rewraps
}

// remaindersOf returns the remainder of each version of a key.
func remaindersOf(k *fsm.Key, record UseRecord) map[fsm.Version]Remainder {
	all := map[fsm.Version]Remainder{}
	signedLater := map[fsm.Actor]bool{}
	for _, v := range slices.Backward(k.Versions) {
		var r Remainder
		var writers []fsm.Actor
		use := record.Of(k.ID, v.Version)
		if canWrite(k) {
			r.Writes = use.Overflow.Count // these uses have no action, so any of them may be a write
		}
		for _, c := range use.Callers {
			switch {
			case slices.Contains(dependence.Writes, c.Action):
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

// addLostWrites counts the writes that a gap may hide. The ledger counts the encryptions that nodes have settled, but for
// other uses it has only the time of the last use. If no write is known at all, that last use counts as one write.
func (d *VersionDependants) addLostWrites(s *fsm.State, k *fsm.Key) {
	if !canWrite(k) || !slices.ContainsFunc(d.Gaps, func(g UseGap) bool { return !g.Brief() }) {
		return
	}
	reported, _ := s.Ledger().Record(k.ID).Version(d.Version)
	if fsm.BoundsInvocations(k.Algorithm) {
		d.Remainder.Writes = max(d.Remainder.Writes, reported.Protected.Spent.Operations)
	}
	if !reported.LastUsed.IsZero() {
		d.Remainder.Writes = max(d.Remainder.Writes, 1)
	}
}

func canWrite(k *fsm.Key) bool {
	return slices.ContainsFunc(dependence.Writes, func(op fsm.Action) bool { return keyops.Fits(op, k.Algorithm) })
}
