package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// periodEnded is the reason of a version that a date has deactivated. A user can give the same reason.
const periodEnded = "end of the period"

// deactivationMarkLevel introduced KeyVersion.DeactivatedByCommand.
const deactivationMarkLevel = 4

// Loss is a date on which a key version loses a use.
type Loss struct {
	Key     KeyName
	Version Version
	Kind    DueKind // DueDeactivate, DueProcessingEnd or DueDestroy
	At      Time
	Done    bool // it has happened
	// Final marks a coming deactivation after which no version takes over, so that the whole key stops signing and encrypting.
	Final bool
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
	all := slices.Concat(k.pastLosses(class), s.comingLosses(k, class), k.objectLosses(now))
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
		if e.class != "" {
			e.at = e.at.Add(class.period(e.kind))
		}
		switch last := len(next) - 1; {
		case e.kind == DueRotate || e.kind == awaitsReceipts:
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
		if !v.DeactivatedByCommand && v.Reason == periodEnded {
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
	opens := Renews(a) || strings.HasSuffix(a, "-oaep") || strings.HasPrefix(a, "ml-kem-")
	return opens && kind.Allows(OpDecrypt) || kind.Allows(OpTangRecover) || kind.HandedOut()
}
