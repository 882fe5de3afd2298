package fsm_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func TestADestructionFromBeforeTheRaiseWaitsItsWholePeriodAgain(t *testing.T) {
	s := newRetiring(t)
	s.m.NoteServingSince(fsm.NotServingYet)
	s.must(destroyK)
	s.pass(2 * destroyWait)
	due := s.dueOf("k", fsm.DueDestroy)
	if !s.m.State().Schedule().AwaitsServing(due, s.clock) {
		t.Error("the scheduler may destroy the version behind the gate")
	}
	s.raiseTo(fsm.ServingLevel - 1)
	_, events := s.apply(fsm.RaiseFeatureLevel{Level: fsm.ServingLevel, Nodes: s.levels(fsm.ServingLevel)})
	if !events[0].BeginsServing() {
		t.Fatalf("the raise logs %+v", events[0])
	}
	s.m.NoteServingSince(events[0].Time)
	schedule, date := s.m.State().Schedule(), events[0].Time.Add(destroyWait)
	if !schedule.AwaitsServing(due, date-1) || schedule.AwaitsServing(due, date) {
		t.Errorf("the scheduler does not wait until exactly %s", date)
	}
	var listed []fsm.Time
	for _, v := range schedule.PostponedDestructions() {
		listed = append(listed, schedule.DestructionDate(v))
	}
	if len(listed) != 1 || listed[0] != date || s.key("k").Versions[0].DestroyAt != due.At {
		t.Errorf("the postponed dates are %v, and the stored one is %s", listed, s.key("k").Versions[0].DestroyAt)
	}
}
