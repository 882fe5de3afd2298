package uses

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// ledgerDelay is how long after the ledger's last use a node may have used the version again without reporting it.
const ledgerDelay = fsm.LastUseWithin + dependence.LedgerSkew

// addGaps adds the gaps that concern a version, and what the ledger knows of the uses in them. The ledger has no names and is
// less exact, but it is replicated, so it knows of uses on a node that is gone.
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

// ledgerEvidence says since when the ledger shows that a version is idle.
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
	case len(v.PublicKey) > 0: // only the summaries count all operations with a public key
		return ledgerEvidence{}
	case class != nil && class.DecryptWithoutQuorum != 0: // a node that was cut off could decrypt, but not report it
		return ledgerEvidence{}
	}
	var idleSince fsm.Time
	if !lastUsed.IsZero() {
		idleSince = lastUsed.Add(ledgerDelay)
	}
	if began.After(v.CreatedAt) { // as after a restore
		idleSince = max(idleSince, began)
	}
	return ledgerEvidence{known: true, idleSince: idleSince.Time()}
}

// mayHideUsesSince reports whether a gap may hide uses since a time. A gap that still lasts always may, whatever the nodes' clocks say.
func (g UseGap) mayHideUsesSince(since time.Time) bool { return g.Cause.Lasts() || !g.To.Before(since) }

// mayHideUses reports whether a gap may hide uses of the version since a time. A gap that still lasts always does: it needs
// repair, and its node may be using the version now.
func (d *VersionDependants) mayHideUses(since time.Time) bool {
	return slices.ContainsFunc(d.Gaps, func(g UseGap) bool {
		usedInGap := g.ledger.idleSince.After(since) && g.ledger.idleSince.After(g.From)
		return !g.Brief() && g.mayHideUsesSince(since) && (g.Cause.Lasts() || !g.ledger.known || usedInGap)
	})
}

// anonymous returns the gap without the name of its node.
func (g UseGap) anonymous() UseGap { return UseGap{Gap: g.Gap, ledger: g.ledger} }
