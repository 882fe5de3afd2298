package fsm_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// A backup is refused if its snapshot does not restore to the digest in its manifest. The state in question has a key with a limit per
// period, whose last block was dropped when a new window began.
func TestAnEmptiedAccountRestoresToItsDigest(t *testing.T) {
	for _, level := range []uint32{1, 2} {
		s, id := cluster(t, true), fsm.KeyID(uuid("k"))
		if level == 2 {
			s.must(fsm.RaiseFeatureLevel{Level: 2, Nodes: s.levels(2)})
		}
		one := fsm.Amount{Operations: 1}
		record := func(after time.Duration) fsm.Command {
			s.clock = s.clock.Add(after)
			return fsm.RecordUse{Node: "n2", Versions: []fsm.UsedVersion{{Key: id, Version: 1, At: s.clock}}}
		}
		s.must(fsm.CreateKey{ID: id, Name: "k", Algorithm: "ed25519", Material: material(1)})
		s.must(fsm.SetBudget{Name: "k", Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 10}, Per: time.Hour}})
		s.must(fsm.RecordNodeUnsealed{Node: "n1", Boot: "first", Generation: 1, Seen: s.index})
		s.must(fsm.ReserveUse{Node: "n1", Boot: "first", Key: id, Seq: 1, Need: one, Want: one})
		s.must(fsm.RecordNodeUnsealed{Node: "n1", Boot: "second", Generation: 1, Seen: s.index})
		s.must(record(time.Hour)) // drops the block, and counts it as spent
		follower := restored(t, snapshot(t, s.m.State()))
		s.must(record(time.Hour)) // nothing is spent, and nothing is reserved

		written := snapshot(t, s.m.State())
		if again := restored(t, written).State(); again.Digest() != s.m.State().Digest() || !bytes.Equal(snapshot(t, again), written) {
			t.Errorf("level %d: the snapshot restores to another digest", level)
		}
		if _, _, err := follower.Apply(s.index, s.log[len(s.log)-1]); err != nil {
			t.Fatal(err)
		}
		// Level 1 has to compute the digests that its release did, and there the two differ.
		if agree := follower.Publish().Digest() == s.m.State().Digest(); agree != (level == 2) {
			t.Errorf("level %d: a node that started from a snapshot agrees with one that did not: %t", level, agree)
		}
		if comparableDigest(t, follower.State()) != comparableDigest(t, s.m.State()) {
			t.Errorf("level %d: the comparison of replicas reports a harmless difference", level)
		}
	}
}
