package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (s retiring) fateOf(n fsm.Version) fsm.Fate {
	return s.m.State().Schedule().Fates(s.m.State().KeyRecord("k"), s.clock)[n-1]
}

func (s retiring) wantFate(n fsm.Version, want fsm.Wait) {
	s.t.Helper()
	if f := s.fateOf(n); f.WaitsFor != want || !f.DestroyAt.IsZero() || f.Kept != nil {
		s.t.Fatalf("version %d has the fate %+v, and should wait for %q", n, f, want)
	}
}

// wantComing checks the kinds of the coming losses of version 1.
func (s retiring) wantComing(want ...fsm.DueKind) {
	s.t.Helper()
	var got []fsm.DueKind
	for _, l := range s.m.State().Schedule().Losses(s.m.State().KeyRecord("k"), s.clock) {
		if l.Version == 1 && !l.Done {
			got = append(got, l.Kind)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Fatalf("version 1 will lose its uses by %v, want %v", got, want)
	}
}

func TestAFateHasTheDatesOfTheClassAndNotALaterDeactivation(t *testing.T) {
	class := expiring()
	class.OriginatorPeriod = 10 * lifetime
	s := rotated(t, 6, class)
	stops := lifetime + class.AutoDestroy
	sequel := fsm.Sequel{WaitsFor: fsm.WaitDate, StopsAfter: stops, DestroyedAfter: stops + class.MinDestroyWait}
	if f := s.fateOf(2); f.WaitsFor != fsm.WaitRotation || f.Sequel != sequel {
		t.Errorf("the primary version has the fate %+v", f)
	}
	replaced := s.key("k").Versions[1].ActivatedAt
	if f := s.fateOf(1); f.StopsAt != replaced.Add(sequel.StopsAfter) || f.DestroyAt != replaced.Add(sequel.DestroyedAfter) {
		t.Errorf("version 1 was replaced at %s, and has the fate %+v", replaced, f)
	}
	s.wantComing(fsm.DueRetire, fsm.DueDestroy)
	if err := checkShortlists(s.m.State()); err != nil {
		t.Error(err)
	}

	s.live(stops.Hours()/24 + 1)
	s.wantComing(fsm.DueDestroy)
	class.DataLifetime *= 5
	s.must(fsm.UpdateClass{Class: class})
	s.wantFate(1, fsm.WaitOfficer) // the destruction still has its date, and will be held on it
	s.wantComing()
	s.live(7)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
}

func TestAVersionStopsWithItsRecipientPeriod(t *testing.T) {
	class := expiring()
	class.OriginatorPeriod = 2 * aDay
	class.RecipientPeriod = 3 * aDay
	s := rotated(t, 6, class)
	if f := s.fateOf(1); f.StopsAt != s.key("k").Versions[0].ActivatedAt.Add(class.RecipientPeriod) {
		t.Errorf("its fate is %+v", f)
	}
}

func TestAFateWithoutADateSaysWhy(t *testing.T) {
	s := rotated(t, 6, storing(0))
	s.must(signOffK)
	s.wantFate(1, fsm.WaitOrder)
	if sequel := s.fateOf(2).Sequel; sequel.WaitsFor != fsm.WaitOrder {
		t.Errorf("in a class that destroys nothing, the replacement is followed by %+v", sequel)
	}

	s = rotated(t, 6, automatic())
	s.wantFate(1, fsm.WaitSignOff)
	if sequel := s.fateOf(2).Sequel; sequel.WaitsFor != fsm.WaitSignOff {
		t.Errorf("in a class without a lifetime, the replacement is followed by %+v", sequel)
	}
	s.must(signOffK)
	s.must(ofK(fsm.ActionSuspend, 0, "drill"))
	s.wantFate(1, fsm.WaitRelease)

	s = newRolling(t, fsm.IssuesSSH)
	if sequel := s.fateOf(1).Sequel; sequel.WaitsFor != fsm.WaitExpiry {
		t.Errorf("the replacement of a CA's version is followed by %+v", sequel)
	}
	s.rotate()
	s.wantFate(1, fsm.WaitExpiry)
}

func TestALongerLifetimeNamesTheVersionThatItReleases(t *testing.T) {
	s := rotated(t, 6, expiring())
	s.pass(lifetime + time.Hour)
	s.report(fsm.UsedVersion{At: s.clock, By: archiver})
	if f := s.fateOf(1); f.Kept == nil || f.Kept.Caller != archiver || !f.DestroyAt.IsZero() {
		t.Fatalf("after a late read, its fate is %+v", f)
	}
	for extension, want := range map[time.Duration]bool{time.Minute: false, aDay: true} {
		longer := expiring()
		longer.DataLifetime += extension
		follows := longer.Check(s.m.State(), expiring(), "", s.clock, 9).Follows
		if slices.ContainsFunc(follows, func(e fsm.ClassEffect) bool { return e.Releases && e.Version == 1 }) != want {
			t.Errorf("a lifetime that is %s longer has the effects %+v", extension, follows)
		}
	}
}

func TestASignOffShowsThatAnOutlivedVersionStopsAtOnce(t *testing.T) {
	s := rotated(t, 6, expiring())
	s.must(fsm.WithdrawSignOff{Name: "k", Version: 1})
	s.pass(lifetime + 2*expiring().AutoDestroy)
	k := s.m.State().KeyRecord("k")
	if f := s.m.State().Schedule().FatesAfter(k, signOffK, s.clock)[0]; f != (fsm.Fate{}) {
		t.Errorf("a range skips the kept version, and gives it the fate %+v", f)
	}
	f := s.m.State().Schedule().FatesAfter(k, signOffK1, s.clock)[0]
	if f.StopsAt != s.clock || f.DestroyAt != s.clock.Add(expiring().MinDestroyWait) || s.fateOf(1).Kept == nil {
		t.Errorf("a sign-off by name would give it the fate %+v, and its fate is %+v", f, s.fateOf(1))
	}
	s.must(signOffK1)
	s.live(0.25)
	s.wantStates(fsm.StateDestroyScheduled, fsm.StateActive)
}
