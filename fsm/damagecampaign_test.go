package fsm_test

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed"
)

var flips = flag.Int("flips", 4, "the `number` of trials for each kind of record; kinds with checksums get ten times as many")

// An outcome is what became of one wrong bit when the state was written or compared.
type outcome string

const (
	unchanged outcome = "right"    // the bit is in no record that was written
	reported  outcome = "reported" // the write failed, or the replicas differ
	crashed   outcome = "crashed"  // the step panicked
	carried   outcome = "carried"  // the file opens, and has the wrong bit
	void      outcome = "void"     // the file was written, and does not open
	unseen    outcome = "unseen"   // the records differ, and the replicas agree
)

// TestOneWrongBitInARecord changes one bit at a time in each kind of record. With -v it prints the counts.
//
// A key, a tombstone or the master's record must never reach a file with the wrong bit. Other records may, because only the comparison
// of replicas checks them. No file that was written may be refused by a restore.
func TestOneWrongBitInARecord(t *testing.T) {
	t.Parallel()
	r, counts := seed.Rand(t), map[string]int{}
	for number, written := range snapshotOfEachKind(t) {
		trials, group := *flips, "other records"
		checked := number == fsm.KeyRecords || number == fsm.TombstoneRecords || number == fsm.MasterRecord
		if checked {
			trials, group = 10*trials, "keys, tombstones and the master"
		}
		for range trials {
			trial := bitTrial{t, written, number, r.Uint64()}
			for step, got := range map[string]outcome{
				"snapshot": trial.run(trial.takeSnapshot), "backup": trial.run(trial.saveBackup),
				"increment": trial.run(trial.saveIncrement), "comparison": trial.run(trial.compare),
			} {
				counts[fmt.Sprintf("%s, %s: %s", group, step, got)]++
				leftToComparison := !checked && got == carried
				if got != unchanged && got != reported && !leftToComparison {
					t.Errorf("kind %d, bit %d, %s: %s", number, trial.seed, step, got)
				}
			}
		}
	}
	for _, what := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%6d  %s", counts[what], what)
	}
	if counts["keys, tombstones and the master, backup: reported"] == 0 || counts["other records, comparison: reported"] == 0 ||
		counts["other records, snapshot: reported"] == 0 {
		t.Error("no trial has changed a record")
	}
}

// snapshotOfEachKind yields a small snapshot with records of each kind, in the order of the kinds.
func snapshotOfEachKind(t *testing.T) func(yield func(byte, []byte) bool) {
	t.Helper()
	smallest := map[byte][]byte{}
	for _, tr := range readTranscript(t, filepath.Join("testdata", releases.Newest().Corpus(), "entries.cbor.gz")) {
		if tr.Snapshot == nil {
			continue
		}
		for _, record := range records(t, tr.Snapshot) {
			if known := smallest[record.kind]; known == nil || len(tr.Snapshot) < len(known) {
				smallest[record.kind] = tr.Snapshot
			}
		}
	}
	smallest[0], smallest[fsm.MasterRecord] = smallest[fsm.KeyRecords], smallest[fsm.KeyRecords] // 0 is the header
	return func(yield func(byte, []byte) bool) {
		for _, number := range slices.Sorted(maps.Keys(smallest)) {
			if !yield(number, smallest[number]) {
				return
			}
		}
	}
}

// bitTrial is one wrong bit. Each step gets a machine of its own, so that it cannot profit from what another step has found.
type bitTrial struct {
	t       *testing.T
	written []byte // the healthy snapshot
	kind    byte
	seed    uint64
}

// run damages a state whose hashes are cached, as they are on a node that has answered a status.
func (b bitTrial) run(step func(healthy, damaged *fsm.State) outcome) (got outcome) {
	healthy, before := restored(b.t, b.written).State(), restored(b.t, b.written).State()
	before.Digest()
	damaged := fsm.Continue(before).State()
	if !fsm.FlipBit(damaged, b.kind, rand.New(rand.NewPCG(b.seed, 0))) { //nolint:gosec // it chooses a bit
		b.t.Fatalf("the snapshot has no record of kind %d", b.kind)
	}
	defer func() {
		if cause := recover(); cause != nil {
			b.t.Logf("kind %d, bit %d: %v", b.kind, b.seed, cause)
			got = crashed
		}
	}()
	return step(healthy, damaged)
}

func (b bitTrial) takeSnapshot(healthy, damaged *fsm.State) outcome {
	var file bytes.Buffer
	err := damaged.WriteLoadableSnapshot(&file)
	m := fsm.New()
	opening := m.Restore(&file)
	return b.judge(err, opening, m.State(), healthy)
}

func (b bitTrial) saveBackup(healthy, damaged *fsm.State) outcome {
	var file bytes.Buffer
	manifest := damaged.Digest()
	err := damaged.WriteCheckedSnapshot(&file)
	m := fsm.New()
	opening := m.Restore(&file)
	return b.judge(err, cmp.Or(opening, compareDigest(m.State(), manifest)), m.State(), healthy)
}

func (b bitTrial) saveIncrement(healthy, damaged *fsm.State) outcome {
	var file bytes.Buffer
	manifest := damaged.Digest()
	err := damaged.WriteDelta(&file, healthy.Baseline())
	opened, opening := healthy.ApplyDelta(&file)
	if opening == nil {
		opening = compareDigest(opened, manifest)
	}
	return b.judge(err, opening, opened, healthy)
}

func compareDigest(opened *fsm.State, manifest [32]byte) error {
	if opened.Digest() != manifest {
		return errors.New("it does not have the digest of its manifest")
	}
	return nil
}

func (b bitTrial) judge(writing, opening error, opened, healthy *fsm.State) outcome {
	switch {
	case errors.Is(writing, fsm.ErrDamaged):
		return reported
	case writing != nil || opening != nil:
		return void
	case opened.Digest() != healthy.Digest():
		return carried
	}
	return unchanged
}

func (b bitTrial) compare(healthy, damaged *fsm.State) outcome {
	if comparableDigest(b.t, healthy) != comparableDigest(b.t, damaged) || damaged.Damage() != nil {
		return reported
	}
	if b.takeSnapshot(healthy, damaged) != unchanged {
		return unseen
	}
	return unchanged
}
