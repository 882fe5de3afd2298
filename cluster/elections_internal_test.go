package cluster

import (
	"testing"
	"time"
)

func TestFailedElectionsAreForgotten(t *testing.T) {
	for name, c := range map[string]struct {
		took, lasted time.Duration // the election that succeeds, and its leader
		want         int
	}{
		"a quick success":     {took: 10 * time.Millisecond, want: 0},
		"a slow success":      {took: 7 * time.Second, want: 4},
		"a leader that lasts": {took: 7 * time.Second, lasted: time.Minute, want: 2},
	} {
		var e election
		now := time.Unix(0, 0)
		for term := range uint64(6) { // the term at the start, four that fail, and one that succeeds
			e.observe(term+1, false, now)
		}
		for passed := time.Duration(0); passed <= c.lasted; passed += time.Second {
			e.observe(6, true, now.Add(c.took+passed))
		}
		if e.failed != c.want {
			t.Errorf("%s: %d failures count, want %d", name, e.failed, c.want)
		}
	}
}

func TestTheElectionTimerRestartsRarely(t *testing.T) {
	var timer electionTimer
	for i, step := range []struct {
		term    uint64
		seconds time.Duration
		want    bool
	}{
		{1, 1, false},
		{1, 60, false},
		{2, 40, false},
		{2, 30, true},  // halved, in two steps
		{2, 60, false}, // the disks vary
		{2, 20, false},
		{3, 20, true}, // the next election may have begun with the minute
		{3, 2, false},
		{3, 1, true},
		{4, 1, false},
	} {
		if got := timer.needsRestart(step.seconds*time.Second, time.Second, step.term); got != step.want {
			t.Errorf("step %d, %d s in term %d: restart %t, want %t", i, step.seconds, step.term, got, step.want)
		}
	}
}
