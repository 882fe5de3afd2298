package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// periodEnded is the reason of a version that a date has deactivated. A user can give the same reason.
const periodEnded = "end of the period"

// DeactivatedByDate reports whether a date, and not a command, ended a deactivated version.
func (v KeyVersion) DeactivatedByDate() bool {
	return !v.DeactivatedByCommand && v.Reason == periodEnded
}

// Loss is a date on which a key version loses a use.
type Loss struct {
	Key     KeyName
	Version Version
	Kind    DueKind // DueDeactivate, DueProcessingEnd, DueRetire or DueDestroy
	At      Time
	Done    bool // it has happened
	// Final marks a coming deactivation after which no version takes over, so that the whole key stops signing and encrypting.
	Final bool
	// ByClass marks the retirement and the destruction that auto_destroy, or the retirement of a folder, has yet to order.
	ByClass bool
}

// Within reports whether the loss is overdue, comes within d, or has happened within the last d.
func (l Loss) Within(now Time, d time.Duration) bool {
	if l.Done {
		return !l.At.Before(now.Add(-d))
	}
	return !l.At.After(now.Add(d))
}

// Losses lists what dates have taken from a key's versions, and what they will take if nobody intervenes. Past losses are listed for as
// long as the version stays in the state that they caused. The cluster's own keys have none, because the cluster replaces them.
func (s Schedule) Losses(k *Key, now Time) []Loss {
	if k.Name.Own() {
		return nil
	}
	class := s.state.Classes().Record(k.Class)
	if class == nil {
		class = new(Class)
	}
	all := slices.Concat(k.pastLosses(class), s.alignLossesWithFates(k, class, s.comingLosses(k, class), now), k.objectLosses(now))
	return slices.DeleteFunc(all, func(l Loss) bool {
		return l.Kind == DueProcessingEnd && !k.Processes() && !k.hasExporters()
	})
}

// hasExporters reports whether the key was exported and may be exported again. After a version's recipient period, that
// needs an exception. An export of any version counts, because a caller who names no version follows the rotations.
func (k *Key) hasExporters() bool {
	exported := func(v KeyVersion) bool { return v.Dates != nil && !v.Dates.ExportedAt.IsZero() }
	return !k.NeverExportable && slices.ContainsFunc(k.Versions, exported)
}

// comingLosses runs the schedule on a copy of the key, because the schedule has a version's next date only after its previous one.
func (s Schedule) comingLosses(k *Key, class *Class) (all []Loss) {
	future := *k
	for dates := future.nextDates(class); len(dates) > 0; dates = future.nextDates(class) {
		future.Versions = slices.Clone(future.Versions)
		for _, e := range dates {
			v := &future.Versions[e.version-1]
			if e.kind != DueActivate {
				final := e.kind == DueDeactivate && s.endsKey(k, e.version, e.at)
				all = append(all, Loss{Key: k.Name, Version: e.version, Kind: e.kind, At: e.at, Final: final})
			}
			*v = v.afterDate(e.kind, 0, e.at)
		}
	}
	return all
}

// nextDates returns the earliest date that changes each version, with its class's period added.
func (k *Key) nextDates(class *Class) (next []dueEntry) {
	var room [4]dueEntry
	for _, e := range k.appendDuesIn(room[:0], class) {
		e.at = e.in(class)
		switch last := len(next) - 1; {
		case e.kind == DueRotate || e.kind == awaitsReceipts || e.kind == DueWithdraw || e.kind == DueRetire || e.kind == DueRenew:
		case last < 0 || next[last].version != e.version:
			next = append(next, e)
		case e.at.Before(next[last].at):
			next[last] = e
		}
	}
	return next
}

// endsKey reports whether no other version takes over from one that is deactivated at a time.
func (s Schedule) endsKey(k *Key, version Version, at Time) bool {
	switch v := &k.Versions[version-1]; {
	case version < k.Primary, version > k.Primary && v.State != StatePreActive:
		return false
	case v.Dates != nil && v.Dates.DeactivateAt == at && (version > k.Primary || !k.successorWaits()):
		return true // a rotation passes this date on to the new version
	}
	if s.AwaitsRotation(Due{Kind: DueDeactivate, Subject: string(k.Name), Version: version, At: at}) {
		return false
	}
	if version > k.Primary && k.getsSuccessors(s.state.Classes().Record(k.Class)) {
		return false
	}
	next := s.Calendar(k).NextRotation
	return next.IsZero() || next.After(at)
}

func (k *Key) pastLosses(class *Class) (all []Loss) {
	for i := range k.Versions {
		v := &k.Versions[i]
		add := func(kind DueKind, at Time) {
			all = append(all, Loss{Key: k.Name, Version: v.Version, Kind: kind, At: at, Done: true})
		}
		if d := v.Destruction; d != nil {
			add(DueDestroy, cmp.Or(d.DoneAt, d.BegunAt))
		}
		if v.State != StateDeactivated {
			continue
		}
		deactivated := v.ChangedAt
		if v.processingEnded() { // that has overwritten ChangedAt, so the time of the deactivation is inferred
			deactivated = v.Dates.ProcessingEndedAt.Add(min(0, class.OriginatorPeriod-class.RecipientPeriod))
		}
		if v.DeactivatedByDate() {
			add(DueDeactivate, deactivated)
		}
		if v.processingEnded() {
			add(DueProcessingEnd, v.Dates.ProcessingEndedAt)
		}
	}
	return all
}

// objectLosses has the Deactivation Date of a KMIP object, which takes effect without a log entry. A date that is not after the
// object's last change is a client's Revoke, or was imported.
func (k *Key) objectLosses(now Time) []Loss {
	o := k.Object
	if o == nil || !o.DeactivateAt.After(o.ChangedAt) || k.ObjectState(o.DeactivateAt-1) != StateActive {
		return nil
	}
	done := k.ObjectState(now) == StateDeactivated
	return []Loss{{Key: k.Name, Version: k.Primary, Kind: DueDeactivate, At: o.DeactivateAt, Done: done, Final: !done && o.ReplacedBy == ""}}
}

// LastKeyDestroyed is when the last version of a key was most recently destroyed; zero: never. It saves decoding every tombstone.
func (s Schedule) LastKeyDestroyed() Time { return s.state.tombstones.latest }

// Processes reports whether the key has a use that the end of a recipient period stops. Verifying a signature is not one.
func (k *Key) Processes() bool {
	a, kind := k.Algorithm, k.Kind()
	opens := Renews(a) || strings.HasSuffix(a, "-oaep") || strings.HasPrefix(a, "ml-kem-") || strings.HasPrefix(a, "ecdh-")
	return opens && kind.Allows(OpDecrypt) || kind.Allows(OpTangRecover) || kind.HasFetchableSecret()
}

// Lapsed reports whether a past loss goes on refusing callers: a date has stopped the whole key, or a version's processing.
func (l Loss) Lapsed(k *Key) bool {
	stopsKey := l.Kind == DueDeactivate && l.Version == k.Primary && (k.Object == nil || k.Object.ReplacedBy == "")
	return l.Done && (stopsKey || l.Kind == DueProcessingEnd)
}

// ledgerStart is ample for the first entry about uses, which a new cluster writes after its first key.
const ledgerStart = time.Hour

// NeverUsed reports whether the state shows that nobody has used a version, or asked for it.
func (s Schedule) NeverUsed(k *Key, v KeyVersion) bool {
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	if !use.LastUsed.IsZero() || !use.LastAsked.IsZero() {
		return false
	}
	if v.State == StatePreActive {
		v.State = StateActive
	}
	return s.state.recordsWholeLife(&v) && k.Issues == "" && k.ShowsWrites(&v)
}

// recordsWholeLife reports whether the ledger has recorded uses since the version was created, without losing entries.
func (s *State) recordsWholeLife(v *KeyVersion) bool {
	return !s.ledger.Since.After(v.CreatedAt.Add(ledgerStart)) && !s.cluster.Unaccounted.After(v.CreatedAt)
}

// FinishedBy reports whether a version is expected to be finished at a time, and nobody has called it since it was. The primary
// version's data lifetime will count from its next rotation.
func (s Schedule) FinishedBy(k *Key, v *KeyVersion, at Time) bool {
	f := s.Finish(k, v)
	class := s.state.Classes().Record(k.Class)
	if v.Version == k.Primary && k.hasLifetime(class, v) && v.keepEvidence(class) == nil {
		if next := s.Calendar(k).NextRotation; !next.IsZero() {
			f = Finish{ByDataLifetime, next.Add(class.DataLifetime)}
		}
	}
	use, _ := s.state.Ledger().Record(k.ID).Version(v.Version)
	// A use withdraws a sign-off, and an issuer's version signs CRLs. Below KeptLevel, a read leaves a data lifetime
	// as it is, and a refused call does so at any level.
	contradicted := f.By == ByDataLifetime && max(use.LastUsed, use.LastAsked).After(f.At)
	return (f.Reached(at) && !contradicted) || v.SignedOff()
}
