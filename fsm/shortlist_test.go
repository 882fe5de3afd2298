package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

func walked(s *fsm.State, w fsm.KeyWalk) (names []fsm.KeyName) {
	for k := range s.Walk(w) {
		names = append(names, k.Name)
	}
	return names
}

func allKeys(s *fsm.State) (all []*fsm.Key) {
	for _, name := range walked(s, fsm.KeyWalk{Destroyed: true}) {
		all = append(all, s.KeyRecord(name))
	}
	return all
}

// checkShortlists compares every index with a plain scan.
func checkShortlists(s *fsm.State) (err error) {
	keys, now := s.Keys("", "", 0), s.Time()
	check := func(what string, list fsm.Shortlist, exact bool, matches func(*fsm.Key) bool) {
		names := walked(s, fsm.KeyWalk{Among: list})
		for i := range keys {
			_, listed := slices.BinarySearch(names, keys[i].Name)
			if want := matches(&keys[i]); listed != want && (want || exact) {
				err = errors.Join(err, fmt.Errorf("shortlist %s: key %s is listed: %t", what, keys[i].Name, listed))
			}
		}
	}
	few := len(keys) <= 256 // a long list gives way to a scan
	check("objects", s.ShortlistObjects(), few, func(k *fsm.Key) bool { return k.Object != nil })
	for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
		check(state.String(), s.ShortlistStates(state), few && state != fsm.StateActive, func(k *fsm.Key) bool {
			return slices.Contains(slices.Collect(k.SearchableStates), state)
		})
	}
	for _, d := range []time.Duration{aDay, 30 * aDay, 400 * aDay} {
		check("losses", s.ShortlistLosses(now, d), false, func(k *fsm.Key) bool {
			return slices.ContainsFunc(s.Schedule().Losses(k, now), func(l fsm.Loss) bool { return l.Within(now, d) })
		})
		check("ended", s.ShortlistEnded(now.Add(-d)), false, func(k *fsm.Key) bool {
			return slices.ContainsFunc(k.Versions, func(v fsm.KeyVersion) bool { return v.CompromisedAt >= now.Add(-d) })
		})
		check("due", s.ShortlistDue(now.Add(d)), false, func(k *fsm.Key) bool {
			return slices.ContainsFunc(comingDates(s, k), func(at fsm.Time) bool { return !at.IsZero() && at <= now.Add(d) })
		})
	}
	if held := slices.ContainsFunc(keys, func(k fsm.Key) bool { return s.Cluster().Hold.Holds(&k) }); held == s.HeldSince().IsZero() {
		err = errors.Join(err, fmt.Errorf("a key is held: %t, but HeldSince is %v", held, s.HeldSince()))
	}
	return err
}

func comingDates(s *fsm.State, k *fsm.Key) []fsm.Time {
	calendar := s.Schedule().Calendar(k)
	fates := s.Schedule().Fates(k, s.Time())
	all := []fsm.Time{calendar.NextRotation}
	for i, v := range k.Versions {
		if v.State == fsm.StateDestroyScheduled {
			all = append(all, v.DestroyAt)
		} else if v.Dates == nil || v.Dates.ProcessingEndedAt.IsZero() {
			all = append(all, calendar.Versions[i].Originator, calendar.Versions[i].Recipient)
			if v.State <= fsm.StateCompromised {
				all = append(all, fates[i].StopsAt)
			}
		}
	}
	return all
}

// checkWalk compares a walk from each key on with the whole one, which must have every key and tombstone in order.
func checkWalk(s *fsm.State) error {
	all, count := walked(s, fsm.KeyWalk{Destroyed: true}), s.CountKeys()
	if !slices.IsSorted(all) || len(all) != count.Living+count.Destroyed {
		return fmt.Errorf("the walk over %+v has %q", count, all)
	}
	after := fsm.KeyName("")
	for _, name := range all {
		for k := range s.Walk(fsm.KeyWalk{After: after, Destroyed: true}) {
			after = k.Name
			break
		}
		if after != name {
			return fmt.Errorf("a page begins with %s instead of %s", after, name)
		}
	}
	return nil
}

func TestShortlistsHaveOnlyTheKeysConcerned(t *testing.T) {
	s, r := clusterAtLevel2(t), seed.Rand(t)
	var suspended, ending []fsm.KeyName
	for i := range 60 {
		k, lot := aesKey(fmt.Sprintf("k%02d", i), fsm.DerivationNone), r.IntN(4)
		if k.DeactivateAt = s.clock.Add(9 * aDay); lot == 0 {
			k.DeactivateAt, ending = s.clock.Add(aDay), append(ending, k.Name)
		}
		if s.must(k); lot >= 2 {
			s.must(fsm.ChangeKey{Name: k.Name, Action: fsm.ActionSuspend, Reason: "test"})
		}
		if lot == 2 {
			s.must(fsm.ChangeKey{Name: k.Name, Action: fsm.ActionResume, Reason: "test"})
		} else if lot == 3 && strings.HasPrefix(string(k.Name), "k1") && i > 11 {
			suspended = append(suspended, k.Name)
		}
	}
	for _, state := range []*fsm.State{s.m.State(), restored(t, snapshot(t, s.m.State())).State()} {
		got := walked(state, fsm.KeyWalk{Among: state.ShortlistStates(fsm.StateSuspended), Prefix: "k1", After: "k11"})
		if !slices.Equal(got, suspended) {
			t.Errorf("suspended: %q, want %q", got, suspended)
		}
		for _, list := range []fsm.Shortlist{state.ShortlistLosses(s.clock, 2*aDay), state.ShortlistDue(s.clock.Add(2 * aDay))} {
			if got := walked(state, fsm.KeyWalk{Among: list}); !slices.Equal(got, ending) {
				t.Errorf("ending: %q, want %q", got, ending)
			}
		}
	}
}

// checkIndexes also checks the indexes that a restart or an installed snapshot would build.
func checkIndexes(s *fsm.State) error {
	var written bytes.Buffer
	m := fsm.New()
	return errors.Join(s.WriteSnapshot(&written), m.Restore(&written), checkShortlists(s), checkShortlists(m.State()), checkWalk(s))
}
