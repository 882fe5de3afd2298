package fsm_test

import (
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
)

// See testdata/replay/README.md.
func TestReleasedEntriesReplayAsTheyDid(t *testing.T) {
	for _, release := range releases.Upgradable() {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			all := readTranscript(t, filepath.Join("testdata", release.Corpus(), "entries.cbor.gz"))
			if compared, _ := replayTranscript(t, all, false); compared != len(all) {
				t.Errorf("%d of %d transitions are equal", compared, len(all))
			}
			checkCorpusIsComplete(t, all, release.Level)
		})
	}
}

// checkCorpusIsComplete checks that a corpus has every command, result code and kind of object of its level.
func checkCorpusIsComplete(t *testing.T, all []transition, level uint32) {
	succeeds, codes, kinds := map[fsm.Action]bool{}, map[fsm.Code]bool{}, map[byte]bool{}
	for _, tr := range all {
		if tr.Snapshot != nil {
			for _, r := range records(t, tr.Snapshot) {
				kinds[r.kind] = true
			}
		}
		if !tr.restores() {
			codes[tr.Result.Code] = true
			succeeds[tr.action()] = succeeds[tr.action()] || tr.Result.Code == fsm.CodeOK
		}
	}
	for d := range fsm.Deeds() {
		succeeded, occurs := succeeds[d.Action]
		onlyRefused := level == 1 && d.Action == fsm.ActionOf(fsm.RaiseFeatureLevel{}) // that release knew no level to raise to
		// This command is never an entry of its own. The revocation that causes it is in the corpus.
		onlyRefused = onlyRefused || d.Action == fsm.ActionOf(fsm.StopIssuing{})
		if d.Writes() && d.Level() <= level && (!occurs || !succeeded && !onlyRefused) {
			t.Errorf("the corpus has no successful entry of %s", d.Action)
		}
	}
	for code := range fsm.CodeUnsupported + 1 {
		if !codes[code] {
			t.Errorf("the corpus has no entry with the result %q", code)
		}
	}
	if !codes[fsm.CodeBudget] {
		t.Errorf("the corpus has no entry with the result %q", fsm.CodeBudget)
	}
	for _, kind := range fsm.KindsAt(level) {
		if !kinds[kind] {
			t.Errorf("no snapshot in the corpus has an object of kind %d", kind)
		}
	}
}

// TestIndexesAgreeWithScans uses the releases' recorded entries, because those have every command.
func TestIndexesAgreeWithScans(t *testing.T) {
	if testing.Short() {
		t.Skip("it restores a snapshot after every entry")
	}
	for _, release := range releases.Upgradable() {
		empty := fsm.New().State()
		states := map[[32]byte]*fsm.State{{}: empty, empty.Digest(): empty}
		for i, tr := range readTranscript(t, filepath.Join("testdata", release.Corpus(), "entries.cbor.gz")) {
			next, changed := advance(t, fsm.Continue(states[tr.From]), tr)
			states[tr.To] = next.state
			if n := next.state.CountKeys(); !changed || n == (fsm.KeyCount{}) || n.Living > 50 {
				continue
			}
			if err := checkIndexes(next.state); err != nil {
				t.Fatalf("%s, transition %d, %s: %v", release.Corpus(), i, tr.action(), err)
			}
		}
	}
}
