package guard

import "github.com/conclave-vault/conclave/fsm"

// noteUse adds a use to its version's tally. A use that speaks against the version being finished is reported by the next sweep.
func (t *tally) noteUse(s *fsm.State, op fsm.Action, sel *Selected, at fsm.Time) {
	v := sel.Version
	if v.Version >= sel.Key.Primary || s.FeatureLevel() < fsm.FinishedLevel {
		t.note(int64(at))
		return
	}
	if v.SignedOff() { // the use is the later of the two, even if this node's clock is slow
		at = max(at, v.SignOff.At+1)
	}
	writes := op.Deed().Protects() && sel.Key.Issues == ""
	if writes {
		advance(&t.wrote, int64(at))
	}
	t.note(int64(at))
	if v.SignedOff() || (writes && at.After(v.WrittenAt.Add(recordEvery))) {
		t.urgent.Store(true)
	}
}

// notePublic adds an operation with a public key to the ledger if it shows a need for the version. An encryption does, because
// only the private key opens its result. A verification outlives the private key, so it only counts against a sign-off.
func (g *Guard) notePublic(op fsm.Action, sel Selected) {
	s := g.cfg.State()
	if s.FeatureLevel() >= fsm.FinishedLevel && (op.Deed().Protects() || sel.Version.SignedOff()) {
		g.ledger.of(s, op, sel).tally.noteUse(s, op, &sel, fsm.TimeOf(g.cfg.Uses.Now()))
	}
}

// presumeWrite is for a use from before a restart, whose operation is not known. Unless the cluster has heard of that use, it
// counts as a write. The ledger's mu is held.
func (t *tally) presumeWrite(s *fsm.State, id accountID) {
	if !t.recovered {
		return
	}
	t.recovered = false
	k := s.KeyRecordByID(id.key)
	told, _ := s.Ledger().Record(id.key).Version(id.version)
	at := t.last.Load()
	if s.FeatureLevel() >= fsm.FinishedLevel && k != nil && id.version < k.Primary && fsm.Time(at).After(told.LastUsed) {
		advance(&t.wrote, at)
		t.urgent.Store(true)
	}
}
