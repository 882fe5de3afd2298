package fsm

import (
	"iter"
	"math"
	"slices"
	"strings"
	"time"
)

// State.marks indexes the keys that reads look for by something other than their name. The index is derived from the keys, and
// Apply never reads it. Its entries have the same form as the schedule's entries. An ordinary active key has no entry.
const (
	markObject    DueKind = iota // a KMIP object, at its deactivation date
	markEnded                    // at the latest deactivation, end of processing, compromise or destruction of a version
	markHeld                     // see Key.heldByName
	markWatched                  // a key with a Lapsed loss, or with at least manyVersions versions
	markUndecided                // a key with a version that is kept because of a call
	markState                    // markState+state: see Key.ListedAs
)

// endedMarkRetention is the age beyond which a markEnded is not stored. It exceeds the 30 days that alerts look back.
const endedMarkRetention = 35 * 24 * time.Hour

// ListedAs yields the states under which a search finds the key, possibly with duplicates. A version other than the primary
// counts if it is or will be in use, is compromised, or is about to be lost with all that it encrypted.
func (k *Key) ListedAs(yield func(KeyState) bool) {
	for i := range k.Versions {
		v := &k.Versions[i]
		counts := v.State <= StateActive || v.State == StateCompromised || v.State == StateDestroyScheduled || v.State == StateDestroying
		if (counts || v.Version == k.Primary) && !yield(v.State) {
			return
		}
	}
}

// updateMarks adds the key's marks if by is positive, and otherwise removes them.
func (k *Key) updateMarks(s *State, by int) {
	if k.Destroyed() {
		return
	}
	note := func(kind DueKind, at Time) {
		if e := (dueEntry{kind: kind, at: at, subject: string(k.Name)}); by < 0 {
			s.marks.Delete(e)
		} else if kind != markEnded || at >= s.now.Add(-endedMarkRetention) {
			s.marks.Set(e)
		}
	}
	for state := range k.ListedAs {
		if state != StateActive {
			note(markState+DueKind(state), 0)
		}
	}
	if k.Object != nil {
		note(markObject, k.Object.DeactivateAt)
	}
	if k.heldByName() {
		note(markHeld, 0)
	}
	if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.Kept != nil && v.Kept.Cause.ByCall() }) {
		note(markUndecided, 0)
	}
	if len(k.Versions) >= manyVersions || slices.ContainsFunc(k.pastLosses(new(Class)), func(l Loss) bool { return l.Lapsed(k) }) {
		note(markWatched, 0)
	}
	if at := k.lastEnded(); !at.IsZero() {
		note(markEnded, at)
	}
}

// lastEnded returns a time that is not earlier than any compromise or past Loss of the key's versions.
func (k *Key) lastEnded() (at Time) {
	for i := range k.Versions {
		at = max(at, k.Versions[i].CompromisedAt)
	}
	for _, l := range k.pastLosses(new(Class)) { // a class's periods can only make a loss earlier
		at = max(at, l.At)
	}
	return at
}

// Shortlist lets a read skip the keys that cannot match its query. It may include keys that do not match, so the reader must
// still test each key. The zero value includes all keys. A Shortlist is valid only for the state that returned it.
type Shortlist struct{ ranges []indexRange }

// indexRange selects the entries of an index that have the same class and kind as first, and a time between first.at and last.
type indexRange struct {
	index sortedDues
	first dueEntry
	last  Time
}

// The bounds of an open indexRange.
const minTime, maxTime = Time(math.MinInt64), Time(math.MaxInt64)

func (s *State) markRange(kind DueKind, from, to Time) indexRange {
	return indexRange{s.marks, dueEntry{kind: kind, at: from}, to}
}

// ShortlistStates selects the keys that are ListedAs one of the states.
func (s *State) ShortlistStates(states ...KeyState) (list Shortlist) {
	if !slices.Contains(states, StateActive) {
		for _, state := range states {
			list.ranges = append(list.ranges, s.markRange(markState+DueKind(state), 0, 0))
		}
	}
	return list
}

// ShortlistObjects selects the KMIP objects.
func (s *State) ShortlistObjects() Shortlist {
	return Shortlist{[]indexRange{s.markRange(markObject, minTime, maxTime)}}
}

// ShortlistUndecided selects the keys with a version that is Schedule.UndecidedEvidence.
func (s *State) ShortlistUndecided() Shortlist {
	return Shortlist{[]indexRange{s.markRange(markUndecided, 0, 0)}}
}

// ShortlistEnded selects the keys with a version that was compromised, or lost a use by the schedule, at or after since.
func (s *State) ShortlistEnded(since Time) Shortlist {
	if since < s.now.Add(-endedMarkRetention) {
		return Shortlist{}
	}
	return Shortlist{[]indexRange{s.markRange(markEnded, since, maxTime)}}
}

// ShortlistLosses selects the keys with a Loss that is Within d of now or has Lapsed, and the keys that are near their limit of versions.
func (s *State) ShortlistLosses(now Time, d time.Duration) Shortlist {
	list := s.ShortlistEnded(now.Add(-d))
	if list.ranges != nil {
		list.ranges = append(list.ranges, s.markRange(markObject, 1, now.Add(d)), s.markRange(markWatched, 0, 0))
		list.ranges = append(list.ranges, s.scheduledRanges(now.Add(d), DueDeactivate, DueProcessingEnd, DueRetire, DueDestroy)...)
	}
	return list
}

// ShortlistDue selects the keys whose Calendar or Fates have a future date that is not after until.
func (s *State) ShortlistDue(until Time) Shortlist {
	unscheduled := s.markRange(markHeld, 0, 0)
	return Shortlist{append(s.scheduledRanges(until, DueRotate, DueRenew, DueDeactivate, DueProcessingEnd, DueRetire, DueDestroy),
		unscheduled)}
}

// scheduledRanges returns the ranges of the schedule that hold dates of the given kinds up to until. The schedule has
// only a version's next step, which is enough because no recipient period ends before its originator period. The
// schedule lacks the later dates of pre-active versions, so all keys with a pre-active version are included.
func (s *State) scheduledRanges(until Time, kinds ...DueKind) []indexRange {
	all := s.ShortlistStates(StatePreActive).ranges
	for _, l := range s.Schedule().lanes() {
		if slices.Contains(kinds, l.kind) {
			all = append(all, indexRange{s.schedule, dueEntry{class: l.class, kind: l.kind, at: minTime}, until.Add(-l.period)})
		}
	}
	return all
}

// names returns the chosen names in order. It reports false if the list has more than limit entries.
func (l Shortlist) names(limit int, chosen func(KeyName) bool) (all []KeyName, short bool) {
	for _, r := range l.ranges {
		r.index.Ascend(r.first, func(e dueEntry) bool {
			if e.class != r.first.class || e.kind != r.first.kind || e.at > r.last {
				return false
			}
			if limit--; chosen(KeyName(e.subject)) {
				all = append(all, KeyName(e.subject))
			}
			return limit >= 0
		})
	}
	if l.ranges == nil || limit < 0 {
		return nil, false
	}
	slices.Sort(all)
	return slices.Compact(all), true
}

// KeyWalk says which keys State.Walk visits. The zero value visits all that are not destroyed.
type KeyWalk struct {
	Among     Shortlist
	Prefix    string
	After     KeyName
	Destroyed bool               // destroyed keys too, to which Among does not apply
	Wanted    func(KeyName) bool // sees each name before its record is touched; nil: all
}

// Walk visits keys by name. A key and its Versions are valid only until the next step. To keep a key, get it from KeyRecord.
func (s *State) Walk(w KeyWalk) iter.Seq[*Key] {
	return func(yield func(*Key) bool) {
		var buffer Key
		defer buffer.clearAfterScan()
		var nextTombstone func() (KeyName, string, bool)
		destroyedName, record, more := KeyName(""), "", false
		if w.Destroyed {
			var stop func()
			nextTombstone, stop = iter.Pull2(walkTable(s.tombstones.records, w))
			defer stop()
			destroyedName, record, more = nextTombstone()
		}
		for name, k := range s.walkStored(w) {
			for ; more && destroyedName < name; destroyedName, record, more = nextTombstone() {
				if !yield(unearthed(record)) {
					return
				}
			}
			if !yield(k.unpack(&buffer)) {
				return
			}
		}
		for more && yield(unearthed(record)) {
			_, record, more = nextTombstone()
		}
	}
}

func (w KeyWalk) chooses(name KeyName) bool {
	return name > w.After && strings.HasPrefix(string(name), w.Prefix) && (w.Wanted == nil || w.Wanted(name))
}

// walkTable yields the entries that w chooses from the table of keys or the table of tombstones.
func walkTable[V *storedKey | string](table sorted[KeyName, V], w KeyWalk) iter.Seq2[KeyName, V] {
	return func(yield func(KeyName, V) bool) {
		table.Ascend(max(w.After, KeyName(w.Prefix)), func(name KeyName, v V) bool {
			return strings.HasPrefix(string(name), w.Prefix) && (!w.chooses(name) || yield(name, v))
		})
	}
}

func (s *State) walkStored(w KeyWalk) iter.Seq2[KeyName, *storedKey] {
	// If more than an eighth of the keys are listed, a scan fills a page sooner than the list is sorted.
	const alwaysShort, share = 256, 8
	names, short := w.Among.names(max(alwaysShort, s.keys.Len()/share), w.chooses)
	if !short {
		return walkTable(s.keys, w)
	}
	return func(yield func(KeyName, *storedKey) bool) {
		for _, name := range names {
			if k, found := s.keys.Get(name); found && !yield(name, k) {
				return
			}
		}
	}
}
