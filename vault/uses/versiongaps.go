package uses

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// ledgerDelay is the margin to add to a version's last use in the replicated ledger. For this long afterwards, a node may have used the
// version again without reporting it.
const ledgerDelay = fsm.LastUseWithin + dependence.LedgerSkew

// addGaps adds to d the periods in which uses of this version may have gone unrecorded. It attaches to each period what the replicated
// ledger knows about the version's last use. The ledger names no callers and is less exact than the usage summaries, but it still knows of
// uses on a node that is gone.
func (d *VersionDependants) addGaps(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, record UseRecord) {
	reported, _ := s.Ledger().Record(k.ID).Version(v.Version)
	for _, gap := range record.Gaps {
		if !gap.mayHideUsesSince(v.CreatedAt.Time()) || (gap.Cause == usage.GapPublic && len(v.PublicKey) == 0) {
			continue
		}
		gap.ledger = ledgerEvidenceOf(s, k, v, reported.LastUsed)
		d.Gaps = append(d.Gaps, gap)
		if !gap.Brief() && gap.To.After(d.RecordedSince) {
			d.RecordedSince = gap.To
		}
	}
	if len(d.Gaps) > 0 && reported.LastUsed.Time().After(d.LastUsed) {
		d.LastUsed = reported.LastUsed.Time()
	}
}

// ledgerEvidence says since when a version has been unused, according to the replicated ledger. known is false if the ledger cannot tell.
type ledgerEvidence struct {
	known     bool
	idleSince time.Time // zero: the version was never used
}

func ledgerEvidenceOf(s *fsm.State, k *fsm.Key, v *fsm.KeyVersion, lastUsed fsm.Time) ledgerEvidence {
	began := s.Ledger().Since()
	class := s.Classes().Record(k.Class)
	switch {
	case began.IsZero(), k.Destroyed():
		return ledgerEvidence{}
	case len(v.PublicKey) > 0: // the ledger misses some operations with a public key; only the usage summaries count them all
		return ledgerEvidence{}
	case class != nil && class.DecryptWithoutQuorum != 0: // a node that was cut off could have decrypted without reporting it
		return ledgerEvidence{}
	}
	var idleSince fsm.Time
	if !lastUsed.IsZero() {
		idleSince = lastUsed.Add(ledgerDelay)
	}
	if began.After(v.CreatedAt) { // the ledger is younger than the version, as after a restore
		idleSince = max(idleSince, began)
	}
	return ledgerEvidence{known: true, idleSince: idleSince.Time()}
}

// mayHideUsesSince reports whether unrecorded uses in this gap could have happened at or after the given time. It is always true for a gap
// that has not ended yet, whatever the nodes' clocks say.
func (g UseGap) mayHideUsesSince(since time.Time) bool { return g.Cause.Lasts() || !g.To.Before(since) }

// mayHideUses reports whether the version may have been used after the given time without a record. It is always true while a gap has not
// ended, because the gap's cause needs repair and its node may be using the version right now.
func (d *VersionDependants) mayHideUses(since time.Time) bool {
	return slices.ContainsFunc(d.Gaps, func(g UseGap) bool {
		usedInGap := g.ledger.idleSince.After(since) && g.ledger.idleSince.After(g.From)
		return !g.Brief() && g.mayHideUsesSince(since) && (g.Cause.Lasts() || !g.ledger.known || usedInGap)
	})
}

// withoutNodeName returns the gap without the name of its node.
func (g UseGap) withoutNodeName() UseGap { return UseGap{Gap: g.Gap, ledger: g.ledger} }
