package uses

import (
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
	"github.com/conclave-vault/conclave/vault/keyinfo/keyops"
)

// Remainder estimates how much work has not yet moved from a key version to a later version, such as data that has not been
// rewrapped. It can show that an idle version is still needed, but never the opposite: uses may be unrecorded, and one value may
// have been rewrapped twice.
type Remainder struct {
	Writes, Rewraps uint64
	// Signers counts the callers who have signed with this version, but never with a later version.
	Signers uint32
	// Callers names the callers that Signers counts. If there are more writes than rewraps, it also names the callers who wrote.
	Callers []fsm.Actor
}

// estimateRemainingWork estimates, for each version of a key, how much work has not yet moved to a later version.
func estimateRemainingWork(k *fsm.Key, record UseRecord) map[fsm.Version]Remainder {
	all := map[fsm.Version]Remainder{}
	signedLater := map[fsm.Actor]bool{}
	for _, v := range slices.Backward(k.Versions) {
		var r Remainder
		var writers []fsm.Actor
		use := record.Of(k.ID, v.Version)
		if canWrite(k) {
			r.Writes = use.Overflow.Count // the action of these uses was not recorded, so each may be a write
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

// addLostWrites raises the version's count of writes if the usage summaries may be missing some. It takes the number from the replicated
// ledger, which counts the encryptions that nodes have reported. For other operations the ledger has only the time of the last use. If the
// version was used but no write is known, that use is counted as one write.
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
