package guard

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/keyinfo/dependence"
)

// This file collects what a node's calls say about a version being needed. See "Evidence that a version is needed" in
// vault/DESIGN.md.

// noteUse adds a successful use to its version's tally. chosen is the key record in which the call chose its version, and sel
// is the selection of the deciding check. The next sweep reports a use that is evidence against the version being finished.
func (t *tally) noteUse(s *fsm.State, op fsm.Action, who fsm.Actor, chosen *fsm.Key, sel *Selected, at fsm.Time) {
	k, v := sel.Key, sel.Version
	newest := int(v.Version) == len(k.Versions)
	if (newest && v.State == fsm.StateActive) || s.FeatureLevel() < fsm.FinishedLevel {
		t.note(int64(at))
		return
	}
	// A use that follows a sign-off or a replacement is dated after that event, even if this node's clock is slow.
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
		t.setCaller("") // its callers take turns, and naming each would allocate
	} else {
		t.setCaller(who)
		urgent = urgent || s.Schedule().ReadWouldKeep(k, v, at)
	}
	t.note(int64(at))
	if urgent {
		t.urgent.Store(true)
	}
}

// isWrite reports whether an operation protects new data. An issuer's old versions sign revocation data, which does not count as new data.
func isWrite(s *fsm.State, op fsm.Action, k *fsm.Key) bool { return s.Originates(op) && k.Issues == "" }

// setCaller remembers the latest caller. It stores a copy, because a pointer into a decision would keep the key's record in memory.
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

// followsRewrap reports whether the tally has a write that would make the sign-off of a range skip the version again.
func (t *tally) followsRewrap(s *fsm.State, id accountID) bool {
	if t.wrote.Load() == 0 {
		return false
	}
	reported, _ := s.Ledger().Record(id.key).Version(id.version)
	return reported.LastRewrap.After(reported.LateWrite)
}

// notePublic adds an operation with a public key to the ledger if it shows that the version is needed. An encryption does, because only the
// private key opens its result. A verification does not, because it still works after the private key is destroyed.
func (g *Guard) notePublic(op fsm.Action, who fsm.Actor, sel Selected) {
	if s := g.cfg.State(); s.FeatureLevel() >= fsm.FinishedLevel && s.Originates(op) {
		g.ledger.of(s, op, sel).tally.noteUse(s, op, who, sel.Key, &sel, fsm.TimeOf(g.cfg.Uses.Now()))
	}
}

// remember adds a use from before a restart to the ledger. It takes no lock, because the guard is not in use yet.
func (l *ledger) remember(use usage.LastUse) {
	id := accountID{fsm.KeyID(use.Of.KeyID), fsm.Version(use.Of.Version)}
	l.tallyOf(id).note(use.Time.UnixMilli())
	l.recovered[id] = append(l.recovered[id], use)
}

// applyRecoveredUses adds the evidence of a version's uses from before a restart to its tally. It keeps those uses until the state
// is as new as they are, because an older state may lack the version's replacement. The caller must hold l.mu.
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
	if s.FeatureLevel() < fsm.FinishedLevel || k == nil || k.ReplacedAt(id.version).IsZero() {
		return
	}
	reported, _ := s.Ledger().Record(id.key).Version(id.version)
	for _, use := range uses {
		switch op, at := fsm.Action(use.Action), fsm.TimeOf(use.Time); {
		case isWrite(s, op, k) && unreportedLateWrite(s, k, reported, use):
			advance(&t.wrote, int64(max(at, k.ReplacedAt(id.version)+1)))
			t.urgent.Store(true)
		case op == fsm.OpRewrap && s.FeatureLevel() >= fsm.KeptLevel && at.After(max(reported.LastRewrap, k.ReplacedAt(id.version))):
			advance(&t.rewrapped, int64(at))
		}
	}
	if fsm.TimeOf(latest.Time).After(reported.LastUsed) {
		if t.caller() == "" { // otherwise this process has seen a later caller
			t.setCaller(fsm.Actor(latest.Principal))
		}
		t.urgent.Store(true)
	}
}

// unreportedLateWrite reports whether a write in the usage log came after its version's replacement, and the cluster does not know of it.
func unreportedLateWrite(s *fsm.State, k *fsm.Key, reported fsm.VersionUse, write usage.LastUse) bool {
	n, at := fsm.Version(write.Of.Version), fsm.TimeOf(write.Time)
	replaced := k.ReplacedAt(n)
	if at.After(reported.LastUsed) {
		// If the clock was slow, the log index decides. Unless the next version is still waiting to be activated, it had
		// replaced version n by the index of its last change.
		next := k.VersionRecord(n + 1)
		return at.After(replaced) || (!next.ActivatedAt.IsZero() && write.Index >= next.ChangedIndex)
	}
	// The cluster has heard of this use, or of a later one on another node. The log cannot tell a late write from a call that a
	// rotation overtook, so without the margin every restart would report a busy writer's last call.
	return at.After(max(k.VersionRecord(n).WrittenAt, replaced.Add(dependence.LedgerSkew), s.Ledger().WritesSince()))
}
