package fsm_test

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
)

func TestUrgencies(t *testing.T) {
	for action, want := range map[fsm.Action]fsm.Urgency{
		"key.not-invented-yet": fsm.Administrative, "cluster.level": fsm.Administrative, "key.count-refusal": fsm.Administrative,
		fsm.OpSignTransfer: fsm.Routine, fsm.OpIssue: fsm.Routine, fsm.ActionOf(fsm.OpenSession{}): fsm.Routine,
		fsm.ActionOf(fsm.AnchorUsage{}): fsm.Incidental,
	} {
		if got := action.Urgency(); got != want {
			t.Errorf("%s has urgency %d, want %d", action, got, want)
		}
	}
	for d := range fsm.Deeds() {
		weighty := d.Has(fsm.Restricts) && !d.Has(fsm.Reported) || d.Has(fsm.Admits) || fsm.Event{Action: d.Action}.AddsIrreplaceableData()
		if weighty && d.Action.Urgency() != fsm.Administrative {
			t.Errorf("%s changes access or keys, so it must be administrative", d.Action)
		}
	}
}

// A backup schedule learns of changes from their events. The corpus has entries from the tests of the latest release.
func TestAdministrativeChangesHaveAdministrativeEvents(t *testing.T) {
	// These record nothing when they forget a used join token, or count a refusal that does not stop the wallet yet.
	silent := []fsm.Action{"key.due", "key.count-refusal"}
	all := releases.Upgradable()
	release := all[len(all)-1]
	empty, told := fsm.New().State(), map[fsm.Action]bool{}
	states := map[[32]byte]*fsm.State{empty.Digest(): empty}
	for _, tr := range readTranscript(t, filepath.Join("testdata", release.Corpus(), "entries.cbor.gz")) {
		before, action := states[tr.From], tr.action()
		after, err := tr.replay(before, false)
		if err != nil {
			t.Fatal(err)
		}
		states[tr.To] = after
		if action == "" || action.Urgency() != fsm.Administrative || tr.Alone || tr.Result.Code != fsm.CodeOK || told[action] {
			continue
		}
		_, events, _ := fsm.Continue(before).Apply(tr.Index, tr.Entry)
		if slices.ContainsFunc(events, func(e fsm.Event) bool { return e.Action.Urgency() == fsm.Administrative }) {
			continue
		}
		if len(events) == 0 && slices.Contains(silent, action) {
			continue
		}
		idle := fsm.Continue(before) // an entry without an actor only lets the time pass
		idle.ApplyAlone(tr.Index, fsm.Entry{Command: fsm.KeepTime{}, Time: after.Time()})
		if told[action] = !bytes.Equal(withoutRequests(t, idle.Publish()), withoutRequests(t, after)); told[action] {
			t.Errorf("%s changes the state, but its events cause no increment: %+v", action, events)
		}
	}
}

// withoutRequests returns the records of a snapshot, except the remembered request ids.
func withoutRequests(t *testing.T, s *fsm.State) (records []byte) {
	const frame, ordinary, urgent = 8, 10, 11
	_, rest, _ := bytes.Cut(snapshot(t, s), []byte("\n"))
	for size := binary.BigEndian.Uint32(rest); size > 0; size = binary.BigEndian.Uint32(rest) {
		if kind := rest[frame]; kind != ordinary && kind != urgent {
			records = append(records, rest[:frame+size]...)
		}
		rest = rest[frame+size:]
	}
	return records
}
