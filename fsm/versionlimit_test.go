package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func TestAJobThatRotatesShowsItsPace(t *testing.T) {
	s := rotated(t, 5, storing(0))
	runsOut := func() fsm.Time { return s.m.State().Schedule().VersionLimitDate(s.m.State().KeyRecord("k"), s.clock) }
	shortlisted := func() bool {
		state := s.m.State()
		return len(slices.Collect(state.Walk(fsm.KeyWalk{Among: state.ShortlistLosses(s.clock, 30*aDay)}))) == 1
	}
	if !runsOut().IsZero() || shortlisted() {
		t.Errorf("a key that nothing rotates runs out at %s", runsOut())
	}
	for len(s.key("k").Versions) < 300 {
		s.pass(time.Hour)
		s.rotate()
	}
	if left := runsOut().Sub(s.clock); left.Round(time.Hour) != 701*time.Hour || !shortlisted() {
		t.Errorf("%s are left", left)
	}
	s.pass(2 * aDay)
	if !runsOut().IsZero() {
		t.Error("the job has stopped, but its pace still counts")
	}
}
