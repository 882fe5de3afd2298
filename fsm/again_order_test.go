package fsm_test

import (
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) signs(version int) bool {
	k := s.key("k")
	return s.m.State().Permit(fsm.OpSign, &k, k.Versions[version-1], "").Allowed
}

func (s *stage) rotate() {
	s.must(fsm.RotateKey{ID: s.key("k").ID, Name: "k", Version: 2, Material: material(1)})
}

func ofK(a fsm.Action, v fsm.Version, reason string) fsm.ChangeKey {
	return fsm.ChangeKey{Name: "k", Version: v, Action: a, Reason: reason}
}

// TestAResumptionEndsTheLatestSuspension, whatever has happened to the versions since they were suspended.
func TestAResumptionEndsTheLatestSuspension(t *testing.T) {
	s := afterBackup(t).stage
	s.rotate()
	for _, c := range []fsm.ChangeKey{
		ofK(fsm.ActionSuspend, 1, "theft"), ofK(fsm.ActionDestroy, 1, ""), ofK(fsm.ActionSuspend, 0, "drill"), ofK(fsm.ActionCancelDestroy, 1, ""), ofK(fsm.ActionResume, 0, ""),
	} {
		s.must(c)
	}
	if s.signs(1) || !s.signs(2) {
		t.Errorf("the stolen version signs: %t; that of the drill: %t", s.signs(1), s.signs(2))
	}
}

// TestADrillHidesNoTheft: a restore does not resume, so the later suspension meets the earlier one.
func TestADrillHidesNoTheft(t *testing.T) {
	l := afterBackup(t)
	l.rotate()
	l.restored.rotate()
	l.order(ofK(fsm.ActionSuspend, 0, "drill"))
	l.order(ofK(fsm.ActionResume, 0, ""))
	if taken := l.order(ofK(fsm.ActionSuspend, 1, "theft")); taken[0].Held == "" {
		t.Errorf("nobody hears of the theft: %+v", taken)
	}
	if by := l.restored.key("k").Versions[0].Suspended(); by.Reason != "theft" {
		t.Errorf("the version is suspended for %q", by.Reason)
	}
	l.restored.must(ofK(fsm.ActionResume, 0, "the drill was over"))
	if l.restored.signs(1) {
		t.Error("the stolen version signs")
	}
}

// TestAClassIsNarrowedAfterTheMove: a move that took nothing away is applied again too, or the key would miss what comes of it.
func TestAClassIsNarrowedAfterTheMove(t *testing.T) {
	l := afterBackup(t)
	mine, _ := l.m.State().Classes().Get(fsm.ClassStandard)
	mine.Name = "mine"
	l.order(fsm.CreateClass{Class: mine})
	l.order(fsm.SetKeyClass{Name: "k", Class: "mine"})
	mine.Budget = fsm.Budget{Operations: 5, Period: 24 * time.Hour}
	l.order(fsm.UpdateClass{Class: mine})
	if c, _ := l.restored.m.State().Classes().Get(l.restored.key("k").Class); c.Budget != mine.Budget {
		t.Errorf("the key is of class %s with the budget %v", c.Name, c.Budget)
	}
}

// TestAClassIsNarrowedAfterALowering: the move is not applied again, so the key has to wait for somebody to look at it.
func TestAClassIsNarrowedAfterALowering(t *testing.T) {
	l := afterBackup(t)
	mine, _ := l.m.State().Classes().Get(fsm.ClassStandard)
	tight := mine
	mine.Name, tight.Name, tight.Budget = "mine", "tight", fsm.Budget{Operations: 100, Period: 24 * time.Hour}
	for _, s := range []*stage{l.stage, l.restored} {
		s.must(fsm.CreateClass{Class: tight})
		s.must(fsm.SetKeyClass{Name: "k", Class: "tight"})
	}
	l.order(fsm.CreateClass{Class: mine})
	l.order(fsm.SetKeyClass{Name: "k", Class: "mine", Reason: "it is a test key"})
	mine.Budget = fsm.Budget{Operations: 5, Period: 24 * time.Hour}
	l.order(fsm.UpdateClass{Class: mine})
	if l.restored.signs(1) {
		t.Error("the key signs beyond its budget")
	}
}
