package fsm_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// isDestructionAccepted reports whether a person could order the destruction of version 1 at a time, without a statement or an override.
func (s retiring) isDestructionAccepted(at fsm.Time) bool {
	state := s.m.State()
	k := state.KeyRecord("k")
	return state.CheckNotInUse(k, 1, at) == nil && state.CheckUnneeded(k, 1, at) == nil
}

func TestAFateHasTheEndOfTheRecipientPeriodWithoutADestruction(t *testing.T) {
	class := storing(0)
	class.OriginatorPeriod = 3 * lifetime
	class.RecipientPeriod = 4 * lifetime
	s := rotated(t, fsm.HoldLevel, class)
	ends := s.key("k").Versions[0].ActivatedAt.Add(class.RecipientPeriod)
	if f := s.fateOf(1); f.StopsAt != ends || f.WaitsFor != fsm.WaitOrder {
		t.Errorf("its period ends at %s, and its fate is %+v", ends, f)
	}
	s.must(fsm.WithdrawSignOff{Name: "k", Version: 1})
	if f := s.fateOf(1); f.StopsAt != ends || f.Kept == nil {
		t.Errorf("keeping it does not lengthen its period, but its fate is %+v", f)
	}
	s.must(ofK(fsm.ActionCompromise, 1, "leak"))
	if f := s.fateOf(1); !f.StopsAt.IsZero() {
		t.Errorf("no period applies to a compromised version, but its fate is %+v", f)
	}
}

func TestAFateSaysFromWhenADestructionIsAccepted(t *testing.T) {
	for name, c := range map[string]struct {
		level             uint32
		protection        time.Duration
		protected, needed time.Duration
	}{
		"by default":            {fsm.HoldLevel, 0, 0, fsm.RecentUse},
		"a short protection":    {fsm.HoldLevel, 5 * aDay, 5 * aDay, fsm.RecentUse},
		"a long protection":     {fsm.HoldLevel, 90 * aDay, 90 * aDay, fsm.RecentUse},
		"at the previous level": {fsm.HoldLevel - 1, 5 * aDay, 5 * aDay, 0},
	} {
		t.Run(name, func(t *testing.T) {
			class := storing(0)
			class.ProtectInUse = c.protection
			s := rotated(t, c.level, class)
			used := s.clock
			s.isUsed()
			after := func(d time.Duration) fsm.Time {
				if d == 0 {
					return 0
				}
				return used.Add(d)
			}
			f := s.fateOf(1)
			if f.ProtectedUntil != after(c.protected) || f.NeededUntil != after(c.needed) {
				t.Fatalf("it was used at %s, and its fate is %+v", used, f)
			}
			if from := max(f.ProtectedUntil, f.NeededUntil); s.isDestructionAccepted(from-1) || !s.isDestructionAccepted(from) {
				t.Errorf("a destruction is not accepted from %s exactly", from)
			}
			s.must(signOffK)
			if f := s.fateOf(1); f.ProtectedUntil != after(c.protected) || !f.NeededUntil.IsZero() {
				t.Errorf("after a sign-off, its fate is %+v", f)
			}
		})
	}
}

func TestADataLifetimeEndsTheNeedEarly(t *testing.T) {
	s := rotated(t, fsm.HoldLevel, storing(10*aDay))
	s.isUsed()
	k := s.m.State().KeyRecord("k")
	if f, finish := s.fateOf(1), s.m.State().Schedule().Finish(k, k.VersionRecord(1)); f.NeededUntil != finish.At || finish.By == "" {
		t.Errorf("it finishes with %+v, and its fate is %+v", finish, f)
	}
}

func TestAFateSaysWhetherACallHolds(t *testing.T) {
	destroy := ofK(fsm.ActionDestroy, 1, "old")
	override := destroy
	override.OverrideInUse = true
	for name, c := range map[string]struct {
		level      uint32
		protection time.Duration
		first      fsm.Action
		order      fsm.ChangeKey
		holds      bool
	}{
		"a person's order":            {fsm.HoldLevel, 0, fsm.ActionDeactivate, destroy, true},
		"an override":                 {fsm.HoldLevel, aDay, fsm.ActionDeactivate, override, false},
		"a compromised version":       {fsm.HoldLevel, aDay, fsm.ActionCompromise, destroy, false},
		"an earlier order":            {fsm.HoldLevel - 1, 0, fsm.ActionDeactivate, destroy, false},
		"an earlier, protected order": {fsm.HoldLevel - 1, aDay, fsm.ActionDeactivate, destroy, true},
	} {
		t.Run(name, func(t *testing.T) {
			class := storing(0)
			class.ProtectInUse = c.protection
			s := rotated(t, c.level, class)
			s.must(ofK(c.first, 1, "old"))
			s.must(c.order)
			s.raiseTo(fsm.HoldLevel)
			f := s.fateOf(1)
			s.isAskedFor()
			if held := s.key("k").Versions[0].Held != nil; f.DestroyAt.IsZero() || f.CallsHold != c.holds || held != c.holds {
				t.Errorf("its fate was %+v, and a call has held it: %t", f, held)
			}
		})
	}
}

func TestAFateNamesTheRetirementOfAFolder(t *testing.T) {
	s := rotated(t, fsm.HoldLevel, storing(0))
	k := newKey("shop/k", 1)
	k.Class = storing(0).Name
	s.must(k)
	s.must(fsm.RotateKey{Name: k.Name, ID: k.ID, Version: 2, Material: ownMaterial(9)})
	s.pass(time.Hour)
	date := s.clock.Add(90 * aDay)
	s.must(fsm.RetireVersions{Folder: "shop", ReplacedBefore: s.clock, DestroyFrom: date, Reason: "moved"})
	state := s.m.State()
	s.must(state.Schedule().NextRetirementStep(state.Cluster().Retirements[0], s.clock, func(*fsm.Key) bool { return true }))
	fate := func() fsm.Fate { return s.m.State().Schedule().Fates(s.m.State().KeyRecord(k.Name), s.clock)[0] }
	if f := fate(); !f.WithFolder || !f.CallsHold || f.DestroyAt != date {
		t.Errorf("it is retired for %s, and its fate is %+v", date, f)
	}
	s.must(fsm.CancelRetirement{Folder: "shop", Reason: "too early"})
	if f := fate(); f.WithFolder || !f.DestroyAt.IsZero() {
		t.Errorf("after the cancellation, its fate is %+v", f)
	}
}
