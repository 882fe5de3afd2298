package guard

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// This file collects evidence that an old key version is still needed, from the calls that this node serves. See "Evidence that a version
// is needed" in vault/DESIGN.md.

// noteUse records a successful use of a key version in the version's tally. If the use shows that data still needs the version, the tally
// is marked urgent, and the next sweep reports it to the cluster. chosen is the key's record at the time when the call chose its version.
// sel is the key and version as the final permission check saw them.
func (t *tally) noteUse(s *fsm.State, op fsm.Action, who fsm.Actor, chosen *fsm.Key, sel *Selected, at fsm.Time) {
	k, v := sel.Key, sel.Version
	newest := int(v.Version) == len(k.Versions)
	// The cluster uses its own keys and signs CRLs at every feature level, and must not report what its level cannot store.
	if (newest && v.State == fsm.StateActive) || s.FeatureLevel() < fsm.FinishedLevel {
		t.note(int64(at))
		return
	}
	// If the version has been signed off or replaced, date this use after that event, even if this node's clock is slow.
	stated := v.SignedOff() || (v.SignOff != nil && v.SignOff.WithdrawnFor == fsm.BecauseSearched)
	if stated {
		at = max(at, v.SignOff.At+1)
	}
	urgent := stated
	switch replaced := chosen.ReplacedAt(v.Version); {
	case replaced.IsZero():
	case isWrite(s, op, k):
		at = max(at, replaced+1)
		advance(&t.wrote, int64(at))
		urgent = urgent || at.After(v.WrittenAt.Add(recordEvery))
	case op == fsm.OpRewrap:
		advance(&t.rewrapped, int64(at))
	}
	if v.Version == k.Primary && v.State == fsm.StateActive {
		// Record no caller for the primary version. Many callers alternate on it, and each change of the name would allocate memory.
		t.setCaller("")
	} else {
		t.setCaller(who)
		urgent = urgent || s.Schedule().WouldKeepVersionIfRead(k, v, at)
	}
	t.note(int64(at))
	if urgent {
		t.urgent.Store(true)
	}
}

// isWrite reports whether an operation protects new data. No operation of a CA's key counts, because its old versions must
// still sign revocation data.
func isWrite(s *fsm.State, op fsm.Action, k *fsm.Key) bool {
	return s.NeedsActiveVersion(op) && k.Issues == ""
}

// setCaller remembers the version's latest caller. It stores a copy of the name, because a pointer into the cached decision would keep the
// key's whole record in memory.
func (t *tally) setCaller(who fsm.Actor) {
	if t.caller() != who {
		t.by.Store(new(who))
	}
}

func (t *tally) caller() fsm.Actor {
	if who := t.by.Load(); who != nil {
		return *who
	}
	return ""
}

// hasWriteAfterRewrap reports whether this node has seen a write with a replaced version, while the cluster believes that a rewrap has
// followed the last such write. The cluster must hear of the new write, so that a sign-off of a range of versions skips this version again.
func (t *tally) hasWriteAfterRewrap(s *fsm.State, id accountID) bool {
	if t.wrote.Load() == 0 {
		return false
	}
	reported, _ := s.Ledger().Record(id.key).Version(id.version)
	return reported.LastRewrap.After(reported.LateWrite)
}

// notePublicKeyUse records an operation with a version's public key in the ledger, if the operation shows that the version is still needed.
// An encryption shows this, because only the private key can decrypt the result. A verification does not, because it still works after the
// private key is destroyed.
func (g *Guard) notePublicKeyUse(op fsm.Action, who fsm.Actor, sel Selected) {
	if s := g.cfg.State(); s.NeedsActiveVersion(op) {
		g.ledger.of(s, op, sel).tally.noteUse(s, op, who, sel.Key, &sel, fsm.TimeOf(g.cfg.Uses.Now()))
	}
}

// remember adds a use from before a restart to the ledger. It takes no lock, because the guard is not in use yet.
func (l *ledger) remember(use usage.LastUse) {
	if fsm.Action(use.Action) == fsm.OpVerify { // it was recorded for its reason, and shows no need: see notePublicKeyUse
		return
	}
	id := accountID{fsm.KeyID(use.Of.KeyID), fsm.Version(use.Of.Version)}
	l.tallyOf(id).note(use.Time.UnixMilli())
	l.recovered[id] = append(l.recovered[id], use)
}

// applyRecoveredUses updates a version's tally with the uses that were read from the usage log after a restart. It keeps those uses
// for another call until the state has caught up with them, because an older state may not yet show that the version was replaced.
// The caller must hold l.mu.
func (l *ledger) applyRecoveredUses(s *fsm.State, id accountID, t *tally) {
	uses := l.recovered[id]
	if len(uses) == 0 {
		return
	}
	latest := uses[0]
	for _, use := range uses {
		if use.Time.After(latest.Time) {
			latest = use
		}
	}
	if s.Applied() >= latest.Index {
		if delete(l.recovered, id); len(l.recovered) == 0 {
			l.recovered = nil // an empty map keeps its memory
		}
	}
	k := s.KeyRecordByID(id.key)
	// The usage log may have the calls that an earlier release served, and the cluster's level may be too low to report them as writes.
	if s.FeatureLevel() < fsm.FinishedLevel || k == nil || k.ReplacedAt(id.version).IsZero() {
		return
	}
	reported, _ := s.Ledger().Record(id.key).Version(id.version)
	for _, use := range uses {
		switch op, at := fsm.Action(use.Action), fsm.TimeOf(use.Time); {
		case isWrite(s, op, k) && isUnreportedLateWrite(s, k, reported, use):
			advance(&t.wrote, int64(max(at, k.ReplacedAt(id.version)+1)))
			t.urgent.Store(true)
		case op == fsm.OpRewrap && s.FeatureLevel() >= fsm.KeptLevel && at.After(max(reported.LastRewrap, k.ReplacedAt(id.version))):
			advance(&t.rewrapped, int64(at))
		}
	}
	if fsm.TimeOf(latest.Time).After(reported.LastUsed) {
		if t.caller() == "" { // a caller that is already set was seen after the restart, and is more recent
			t.setCaller(fsm.Actor(latest.Principal))
		}
		t.urgent.Store(true)
	}
}

// isUnreportedLateWrite reports whether a write in the usage log is a late write that the cluster does not know of yet. A write is late if
// it used a key version after a newer version had replaced it.
func isUnreportedLateWrite(s *fsm.State, k *fsm.Key, reported fsm.VersionUse, write usage.LastUse) bool {
	n, at := fsm.Version(write.Of.Version), fsm.TimeOf(write.Time)
	replaced := k.ReplacedAt(n)
	if at.After(reported.LastUsed) {
		// The node's clock may have been slow, so compare log indexes too. If the next version has been activated, it had replaced version
		// n by the index of its last change at the latest.
		next := k.VersionRecord(n + 1)
		return at.After(replaced) || (!next.ActivatedAt.IsZero() && write.Index >= next.ChangedIndex)
	}
	// The cluster has already heard of this use, or of a later use on another node. A call that was in progress during a
	// rotation looks like a late write in the usage log. Allow a margin after the replacement, or every restart would report a
	// busy writer's last call as late.
	return at.After(max(k.VersionRecord(n).WrittenAt, replaced.Add(dependence.LedgerSkew), s.Ledger().WritesSince()))
}
