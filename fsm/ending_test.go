package fsm_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

func (s *stage) losses(name fsm.KeyName) []fsm.Loss {
	return s.m.State().Schedule().Losses(s.m.State().KeyRecord(name), s.clock)
}

func periodClass(name string, originator, recipient time.Duration) fsm.Class {
	return fsm.Class{
		Name: name, Lease: fsm.LeaseLeased, UsageLog: fsm.UsageBuffered, MinDestroyWait: aDay,
		OriginatorPeriod: originator, RecipientPeriod: recipient,
	}
}

// What Losses lists at the start is exactly what the schedule then does, and each loss is listed as done afterwards.
func TestLossesForetellTheSchedule(t *testing.T) {
	s, r := clusterAtLevel2(t), seed.Rand(t)
	days := func(n int) time.Duration { return time.Duration(r.IntN(n)) * aDay }
	type event struct {
		key  fsm.KeyName
		kind fsm.DueKind
	}
	foretold := map[event]fsm.Time{}
	for i := range 40 {
		k, originator := aesKey(fmt.Sprint("k", i), fsm.DerivationNone), aDay+days(9)
		k.Class = string(k.Name)
		s.must(fsm.CreateClass{Class: periodClass(k.Class, originator, originator+days(3))})
		if r.IntN(3) == 0 {
			k.ActivateAt = s.clock.Add(aDay)
		}
		if r.IntN(2) == 0 {
			k.DeactivateAt = s.clock.Add(2*aDay + days(9))
		}
		if s.must(k); k.ActivateAt.IsZero() && r.IntN(3) == 0 {
			s.must(fsm.ChangeKey{Name: k.Name, Action: fsm.ActionDeactivate, Reason: "old"})
			s.must(fsm.ChangeKey{Name: k.Name, Action: fsm.ActionDestroy})
		}
		for _, l := range s.losses(k.Name) {
			foretold[event{l.Key, l.Kind}] = l.At
		}
	}
	for at, more := s.m.State().Schedule().Next(); more; at, more = s.m.State().Schedule().Next() {
		s.clock = max(s.clock, at)
		due := s.m.State().Schedule().Due(at, 1, nil)[0]
		if s.must(fsm.ExecuteDue{Due: due}); due.Kind == fsm.DueActivate || due.Kind == fsm.DueToken {
			continue
		}
		e := event{fsm.KeyName(due.Subject), due.Kind}
		if foretold[e].Sub(due.At).Abs() > time.Hour { // the stage's clock ticks with each entry
			t.Errorf("%v happens at %s, and was foretold for %s", e, due.At, foretold[e])
		}
		delete(foretold, e)
		if !slices.ContainsFunc(s.losses(e.key), func(l fsm.Loss) bool { return l.Kind == e.kind && l.Done && l.Within(s.clock, time.Hour) }) {
			t.Errorf("%v is not listed as done: %v", e, s.losses(e.key))
		}
	}
	if len(foretold) > 0 {
		t.Errorf("these never happened: %v", foretold)
	}
}

func TestLossesOutsideTheIndexOfDates(t *testing.T) {
	s, object := clusterAtLevel2(t), objectKey("a")
	s.must(newObject("a"))
	s.must(fsm.UpdateObject{Name: object, Activate: true, DeactivateAt: s.clock.Add(aDay)})
	for _, done := range []bool{false, true} {
		if got := s.losses(object); len(got) != 1 || got[0].Done != done || got[0].Final == done {
			t.Errorf("the object's date, done %t: %+v", done, got)
		}
		s.clock = s.clock.Add(2 * aDay)
	}
	s.destroyed("k")
	if got, last := s.losses("k"), s.m.State().Schedule().LastKeyDestroyed(); len(got) != 1 || last.IsZero() || got[0].At != last {
		t.Errorf("a tombstone has %+v, and the last destruction was at %s", got, last)
	}
}

// After its recipient period, a version is exported only by exception. That is a loss even if the key only signs.
func TestTheRecipientPeriodOfAnExportedSigningKeyIsALoss(t *testing.T) {
	s := clusterAtLevel2(t)
	class := periodClass("short", aDay, 2*aDay)
	class.Export = true
	s.must(fsm.CreateClass{Class: class})
	k := newKey("k", 1)
	k.Algorithm = "ed25519"
	k.Class = class.Name
	k.Material.Exportable = true
	for _, step := range []struct {
		command fsm.Command
		want    bool
	}{
		{k, false},
		{fsm.ExportKey{Name: k.Name, ID: k.ID, Version: 1, Form: "f", Recipient: [32]byte{1}}, true},
		{fsm.UpdateKey{Name: k.Name, NeverExportable: true}, false},
	} {
		s.must(step.command)
		listed := slices.ContainsFunc(s.losses(k.Name), func(l fsm.Loss) bool { return l.Kind == fsm.DueProcessingEnd })
		if listed != step.want {
			t.Errorf("after %s, the end of the recipient period is listed: %t", fsm.ActionOf(step.command), listed)
		}
	}
}
