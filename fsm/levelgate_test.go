package fsm_test

import (
	"bytes"
	"path/filepath"
	"strings"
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

// The advice in a refusal follows ServingLevel, so it differs between releases, and nothing that is hashed may have it. Each command
// of each release is applied at the oldest level, and is also replayed there by a restore, which logs why it holds a key.
func TestNoEventStoresTheAdviceToRaise(t *testing.T) {
	t.Parallel()
	const advice = "level raise"
	corpora, err := filepath.Glob("testdata/release-*/entries.cbor.gz")
	if err != nil {
		t.Fatal(err)
	}
	backup := cluster(t, true).m.State()
	refusals, restores := 0, 0
	for _, corpus := range corpora {
		for _, tr := range readTranscript(t, corpus) {
			e, err := fsm.DecodeEntry(tr.Entry)
			if err != nil || tr.Result.Code != fsm.CodeOK || tr.Alone {
				continue
			}
			m := fsm.Continue(backup)
			r, events, err := m.Apply(backup.Applied()+1, tr.Entry)
			if err != nil || !strings.Contains(r.Message, advice) {
				continue
			}
			refusals++
			var stored bytes.Buffer
			if err := m.Publish().WriteSnapshot(&stored); err != nil {
				t.Fatal(err)
			}
			if fsm.DeedOf(e.Command).Has(fsm.Restricts) {
				restores++
				events = append(events, replayedBy(t, backup, e)...)
			}
			for _, event := range events {
				stored.Write(event.Encode())
			}
			if strings.Contains(stored.String(), advice) {
				t.Errorf("%s stores the advice: %+v", tr.action(), events)
			}
		}
	}
	if refusals == 0 || restores == 0 {
		t.Errorf("%d commands were refused for their level, and %d of them were replayed", refusals, restores)
	}
}

// replayedBy returns the events of a restore whose lost log has one entry.
func replayedBy(t *testing.T, backup *fsm.State, e fsm.Entry) []fsm.Event {
	t.Helper()
	command, err := fsm.EncodeCommand(e.Command)
	if err != nil {
		t.Fatal(err)
	}
	lost := fsm.Event{Index: backup.Applied() + 1, Time: backup.Time(), Actor: e.Actor, Action: fsm.ActionOf(e.Command), Command: command}
	_, events, err := fsm.Continue(backup).Replay(backup.Time(), e.Actor, fsm.LostLog{Events: []fsm.Event{lost}})
	if err != nil {
		t.Fatal(err)
	}
	return events
}
