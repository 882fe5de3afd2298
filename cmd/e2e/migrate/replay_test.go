package migrate_test

import (
	"bufio"
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/conclave-vault/conclave/cmd/e2e/harness"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/fsm"
)

// step is what testdata/record_test.go.txt writes for each entry.
type step struct {
	Log      int
	Test     string
	Index    uint64
	Entry    []byte
	Leaves   [][]byte
	Snapshot []byte
}

// recordOldTests runs the state machine tests of release 0.1, and returns the file with everything that they applied.
func recordOldTests(t *testing.T) string {
	t.Helper()
	source, err := releases.Unnumbered.Source(t.Context())
	must(t, err)
	dir := t.TempDir()
	stage := read(t, filepath.Join(source, "fsm", "stage_test.go"))
	const published = "\ts.m.Publish()\n"
	if bytes.Count(stage, []byte(published)) != 1 {
		t.Fatal("the release's tests do not apply entries where they are expected to")
	}
	write(t, filepath.Join(dir, "stage.go"), bytes.Replace(stage, []byte(published), []byte(published+"\ts.record()\n"), 1))
	write(t, filepath.Join(dir, "record.go"), read(t, "testdata/record_test.go.txt"))
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(source, "fsm", "stage_test.go"):  filepath.Join(dir, "stage.go"),
		filepath.Join(source, "fsm", "record_test.go"): filepath.Join(dir, "record.go"),
	}})
	must(t, err)
	write(t, filepath.Join(dir, "overlay.json"), overlay)
	r, err := harness.Shell{Dir: source, Limit: longLimit}.With("RECORD_TO="+filepath.Join(dir, "steps")).Run(t.Context(),
		"go", "test", "-vet=off", "-count=1", "-short", "-overlay", filepath.Join(dir, "overlay.json"),
		"./fsm", "-rapid.seed=1", "-rapid.checks=200", "-skip", "^Fuzz")
	if err != nil || r.Code != 0 {
		t.Fatalf("the tests of release 0.1: %v\n%s%s", err, r.Stdout, r.Stderr)
	}
	return filepath.Join(dir, "steps")
}

// TestReplayAgreesWithTheOldStateMachine follows every log of that release's own tests, dialogues and property tests included. After
// each entry, the state must be that of the snapshot which the old state machine writes.
func TestReplayAgreesWithTheOldStateMachine(t *testing.T) {
	file, err := os.Open(recordOldTests(t))
	must(t, err)
	defer func() { must(t, file.Close()) }()
	logs, actions, entries, differences := map[int]*legacy.State{}, map[fsm.Action]int{}, 0, 0
	for steps := gob.NewDecoder(bufio.NewReader(file)); ; {
		var s step
		if err := steps.Decode(&s); errors.Is(err, io.EOF) {
			break
		} else {
			must(t, err)
		}
		want, err := legacy.ReadSnapshot(s.Snapshot)
		must(t, err)
		state := logs[s.Log]
		if state == nil {
			state = legacy.NewState()
		}
		var events []fsm.Event
		for _, leaf := range s.Leaves {
			e, err := legacy.DecodeEvent(leaf)
			must(t, err)
			events = append(events, e)
			actions[e.Action]++
		}
		must(t, state.Apply(s.Index, s.Entry, events))
		if a, b := withoutBarriers(want), withoutBarriers(state); !reflect.DeepEqual(a, b) {
			diff := cmp.Diff(a, b, cmpopts.EquateComparable(fsm.Frontier{}))
			t.Errorf("%s, entry %d with events %v (-snapshot +replay):\n%s", s.Test, s.Index, events, diff)
			if state, differences = want, differences+1; differences == 10 {
				t.FailNow()
			}
		}
		if entries++; entries%7 == 0 { // a migration usually starts from a snapshot
			state = want
		}
		logs[s.Log] = state
	}
	t.Logf("%d entries of %d logs, with these events: %v", entries, len(logs), actions)
	for _, action := range []fsm.Action{
		"key.create", "key.import", "key.rotate", "key.update", "key.set-class", "key.budget", "key.export", "key.activate", "key.suspend",
		"key.resume", "key.deactivate", "key.compromise", "key.revoke", "key.destroy", "key.cancel-destroy", "key.end-processing",
		"key.destroying", "key.erased", "key.destroyed", "class.create", "class.update", "node.lapse-use", "node.removed",
		"certificate.revoke", "master.activate",
	} {
		if actions[action] == 0 {
			t.Errorf("no compared entry has the event %s", action)
		}
	}
}

// withoutBarriers is a state without its keys' barriers. The replay learns of a barrier only when it is complete.
func withoutBarriers(s *legacy.State) fsm.Inheritance {
	in := s.Inheritance()
	for i := range in.Keys {
		in.Keys[i].Barrier, in.Keys[i].Revision = fsm.Barrier{}, 0
	}
	return in
}
