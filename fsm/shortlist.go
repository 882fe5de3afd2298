package fsm

import (
	"iter"
	"math"
	"slices"
	"strings"
	"time"
)

// State.marks is an index that lets queries find keys by something other than their name, such as their state. An entry of the index is
// called a mark, and has the same form as an entry of the schedule. An ordinary active key has no marks. The index is derived from the
// keys, and Apply never reads it. These are the kinds of mark.
const (
	// markObject marks a KMIP object. The mark's time is the object's deactivation date.
	markObject DueKind = iota
	// markEnded marks a key with a version that was deactivated, compromised or destroyed, or whose processing has ended. The mark's time
	// is that of the latest such change.
	markEnded
	// markHeld marks a key that stays held until it is released by name: see Key.heldByName.
	markHeld
	// markWatched marks a key that still refuses callers because a date has passed (see Loss.Lapsed). It also marks a key with at least
	// manyVersions versions.
	markWatched
	// markUndecided marks a key with a version that is kept from destruction because a call showed that it is still needed.
	markUndecided
	// markState is the base of the marks for key states. A key has the mark markState+s for each state s that Key.SearchableStates yields,
	// except StateActive.
	markState
)

// endedMarkRetention is the greatest age at which a markEnded is still added to the index. It is longer than the 30 days that alerts look
// back.
const endedMarkRetention = 35 * 24 * time.Hour

// SearchableStates yields the states under which a search by state finds the key, possibly with duplicates. It always yields the state of
// the primary version. It yields the state of another version if that version is in use or will be, is compromised, or is about to be
// destroyed, which loses all that it encrypted.
func (k *Key) SearchableStates(yield func(KeyState) bool) {
	for i := range k.Versions {
		v := &k.Versions[i]
		counts := v.State <= StateActive || v.State == StateCompromised || v.State == StateDestroyScheduled || v.State == StateDestroying
		if (counts || v.Version == k.Primary) && !yield(v.State) {
			return
		}
	}
}

// updateMarks adds the key's entries to the index State.marks if by is positive. Otherwise it removes them.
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
	for state := range k.SearchableStates {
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
	if slices.ContainsFunc(k.Versions, func(v KeyVersion) bool { return v.Kept != nil && v.Kept.Cause.IsClientCall() }) {
		note(markUndecided, 0)
	}
	if len(k.Versions) >= manyVersions || slices.ContainsFunc(k.pastLosses(new(Class)), func(l Loss) bool { return l.Lapsed(k) }) {
		note(markWatched, 0)
	}
	if at := k.lastLossOrCompromise(); !at.IsZero() {
		note(markEnded, at)
	}
}

// lastLossOrCompromise returns an upper bound for the last time at which a version of the key was compromised or lost a use (see Loss).
func (k *Key) lastLossOrCompromise() (at Time) {
	for i := range k.Versions {
		at = max(at, k.Versions[i].CompromisedAt)
	}
	// An empty class is enough for an upper bound, because the periods of the real class can only make a loss earlier.
	for _, l := range k.pastLosses(new(Class)) {
		at = max(at, l.At)
	}
	return at
}

// Shortlist lets a read skip the keys that cannot match its query. It may include keys that do not match, so the reader must
// still test each key. The zero value includes all keys. A Shortlist is valid only for the state that returned it.
type Shortlist struct{ ranges []indexRange }

// indexRange is a range of entries in State.marks or in the schedule. The entries have the same class and kind as first, and their times
// run from first.at to last.
type indexRange struct {
	index sortedDues
	first dueEntry
	last  Time
}

// minTime and maxTime are the bounds of an indexRange that has no limit in time.
const minTime, maxTime = Time(math.MinInt64), Time(math.MaxInt64)

func (s *State) rangeOfMarks(kind DueKind, from, to Time) indexRange {
	return indexRange{s.marks, dueEntry{kind: kind, at: from}, to}
}

// ShortlistStates selects the keys for which Key.SearchableStates yields one of the given states.
func (s *State) ShortlistStates(states ...KeyState) (list Shortlist) {
	if !slices.Contains(states, StateActive) {
		for _, state := range states {
			list.ranges = append(list.ranges, s.rangeOfMarks(markState+DueKind(state), 0, 0))
		}
	}
	return list
}

// ShortlistObjects selects the KMIP objects.
func (s *State) ShortlistObjects() Shortlist {
	return Shortlist{[]indexRange{s.rangeOfMarks(markObject, minTime, maxTime)}}
}

// ShortlistUndecided selects the keys with a version that is kept because of a call, and may be waiting for a person's decision: see
// Schedule.UndecidedEvidence.
func (s *State) ShortlistUndecided() Shortlist {
	return Shortlist{[]indexRange{s.rangeOfMarks(markUndecided, 0, 0)}}
}

// ShortlistEnded selects the keys with a version that was compromised or lost a use (see Loss) at or after the time since.
func (s *State) ShortlistEnded(since Time) Shortlist {
	if since < s.now.Add(-endedMarkRetention) {
		return Shortlist{}
	}
	return Shortlist{[]indexRange{s.rangeOfMarks(markEnded, since, maxTime)}}
}

// ShortlistLosses selects the keys that may need a warning. These are the keys with a Loss less than d before or after now (Loss.Within),
// the keys that still refuse callers after a Loss (Loss.Lapsed), and the keys that are near their limit of versions.
func (s *State) ShortlistLosses(now Time, d time.Duration) Shortlist {
	list := s.ShortlistEnded(now.Add(-d))
	if list.ranges != nil {
		list.ranges = append(list.ranges, s.rangeOfMarks(markObject, 1, now.Add(d)), s.rangeOfMarks(markWatched, 0, 0))
		list.ranges = append(list.ranges, s.scheduledRanges(now.Add(d), DueDeactivate, DueProcessingEnd, DueRetire, DueDestroy)...)
	}
	return list
}

// ShortlistDue selects the keys that have something planned between now and until, according to their Calendar or their Fates.
func (s *State) ShortlistDue(until Time) Shortlist {
	unscheduled := s.rangeOfMarks(markHeld, 0, 0)
	scheduled := s.scheduledRanges(until, DueRotate, DueActivate, DueRenew, DueDeactivate, DueProcessingEnd, DueRetire, DueDestroy)
	return Shortlist{append(scheduled, unscheduled)}
}

// scheduledRanges returns index ranges that cover every key with a date of the given kinds up to until.
//
// The schedule holds only the next step of each version. For most versions that is enough, because a recipient period never ends before the
// originator period. It is not enough for a pre-active version, whose later dates are missing, so every key with a pre-active version is
// included.
func (s *State) scheduledRanges(until Time, kinds ...DueKind) []indexRange {
	all := s.ShortlistStates(StatePreActive).ranges
	for _, l := range s.Schedule().lanes() {
		if slices.Contains(kinds, l.kind) {
			all = append(all, indexRange{s.schedule, dueEntry{class: l.class, kind: l.kind, at: minTime}, until.Add(-l.period)})
		}
	}
	return all
}

// names returns, in sorted order, the key names in the shortlist for which chosen returns true. It gives up and returns false if the
// shortlist includes all keys, or has more than limit entries.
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

// KeyWalk says which keys State.Walk visits. The zero value visits all keys that are not destroyed.
type KeyWalk struct {
	Among  Shortlist
	Prefix string
	After  KeyName
	// Destroyed makes the walk visit destroyed keys too. Among does not filter the destroyed keys.
	Destroyed bool
	// Wanted filters keys by name, before their records are read. If it is nil, every name passes.
	Wanted func(KeyName) bool
}

// Walk yields the keys that w selects, sorted by name. A yielded key and its Versions are valid only until the next iteration. To keep a
// key for longer, call Retained.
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

// walkTable yields the entries of a table whose names pass the filters of w. The table is either that of the keys or that of the
// tombstones.
func walkTable[V *storedKey | string](table sorted[KeyName, V], w KeyWalk) iter.Seq2[KeyName, V] {
	return func(yield func(KeyName, V) bool) {
		table.Ascend(max(w.After, KeyName(w.Prefix)), func(name KeyName, v V) bool {
			return strings.HasPrefix(string(name), w.Prefix) && (!w.chooses(name) || yield(name, v))
		})
	}
}

func (s *State) walkStored(w KeyWalk) iter.Seq2[KeyName, *storedKey] {
	// A long shortlist is not worth using. If it has more than an eighth of all keys, scanning the table fills a page of results faster
	// than sorting the shortlist would.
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
