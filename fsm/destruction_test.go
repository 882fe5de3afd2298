package fsm_test

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
)

// TestASnapshotInTheMiddleOfADestruction: receipts that came are kept, and those that are missing are still asked for.
func TestASnapshotInTheMiddleOfADestruction(t *testing.T) {
	s, _ := reachable(t, fsm.ClassStandard, fsm.StateDestroying)
	wallet := fsm.ErasedVersion{Key: fsm.KeyID(uuid("k")), Version: 1}
	s.must(fsm.RecordErasure{Node: "n2", Boot: "b", Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{wallet}})
	a, b := s.m.State(), restored(t, snapshot(t, s.m.State())).State()
	if diff := cmp.Diff(a.Keys("", "", 0), b.Keys("", "", 0)); diff != "" || a.Digest() != b.Digest() {
		t.Errorf("restored as another:\n%s", diff)
	}
	for n, owes := range map[fsm.NodeID]bool{"n1": true, "n2": false, "n3": true} {
		if got := b.Schedule().AwaitingErasure(n, 10); (len(got) == 1) != owes {
			t.Errorf("%s owes %v", n, got)
		}
	}
}

// TestADestructionFromElsewhere: a record without the beginning of its destruction is waited for all the same.
func TestADestructionFromElsewhere(t *testing.T) {
	s := amid(t, row(inState(fsm.StateDestroying, 0)))
	for _, n := range []fsm.NodeID{"n1", "n2", "n3"} {
		s.must(fsm.RecordErasure{Node: n, Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: fsm.KeyID(uuid("k")), Version: 1}}})
	}
	if v := s.key("k").Versions[0]; v.State != fsm.StateDestroyed || v.Destruction.DoneAt != s.clock {
		t.Errorf("%+v", v)
	}
}

// TestRefusedSnapshots of classes.
func TestRefusedSnapshotsOfClasses(t *testing.T) {
	own := fsm.Class{Name: "own", Revision: 7}
	for name, more := range map[string][]fsm.Class{"twice": {own, own}, "built in": {{Name: "low", Revision: 7}}, "without a revision": {{Name: "own"}}} {
		all := records(t, snapshot(t, cluster(t, true).m.State()))
		for _, c := range more {
			all = append(all, row(c))
		}
		if err := fsm.New().Restore(bytes.NewReader(sealed(all...))); !errors.Is(err, fsm.ErrSnapshot) {
			t.Errorf("a class %s is taken", name)
		}
	}
}

// TestDatesMeetLimits: a calendar does not get around limits, and waits where they are met.
func TestDatesMeetLimits(t *testing.T) {
	k := fsm.Key{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "aes-256-gcm", Class: "standard", Primary: fsm.MaxVersions}
	for v := range fsm.MaxVersions {
		k.Versions = append(k.Versions, fsm.KeyVersion{Version: fsm.Version(v + 1), State: fsm.StateActive, ActivatedAt: opening})
	}
	s := amid(t, row(k))
	s.clock = s.clock.Add(365 * 24 * time.Hour)
	s.expect(fsm.CodeLimit, fsm.ExecuteDue{Due: s.dueOf("k", fsm.DueRotate), Material: material(1)})

	var crowd []record
	for i := range fsm.MaxBarriers {
		crowd = append(crowd, row(fsm.PendingBarrier{Index: uint64(1_000_000 + i), Subject: "cluster"}))
	}
	full := inState(fsm.StateActive, 0)
	full.Versions[0].Dates = &fsm.Dates{DeactivateAt: opening + 1}
	s = amid(t, append(crowd, row(full), row(fsm.Class{
		Name: "own", Revision: 7, Lease: "leased", UsageLog: "buffered", MinDestroyWait: 24 * time.Hour,
	}))...)
	s.clock = s.clock.Add(1 * 24 * time.Hour)
	s.expect(fsm.CodeLimit, fsm.ExecuteDue{Due: s.dueOf("k", fsm.DueDeactivate)})
	own, _ := s.m.State().Classes().Get("own")
	own.Exact = true
	s.expect(fsm.CodeLimit, fsm.UpdateClass{Class: own})
	s.expect(fsm.CodeLimit, fsm.SetKeyClass{Name: "k", Class: "critical"})
	s.expect(fsm.CodeLimit, fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "bob"}}})
	if v := s.key("k"); v.Versions[0].State != fsm.StateActive || v.Class != "standard" {
		t.Errorf("refusals left %+v", v)
	}
}

// TestThereIsRoomToSuspend while so many other changes are pending that no further one is taken.
func TestThereIsRoomToSuspend(t *testing.T) {
	crowd := []record{row(inState(fsm.StateActive, 0))}
	for i := range fsm.MaxBarriers / 2 {
		crowd = append(crowd, row(fsm.PendingBarrier{Index: uint64(1_000_000 + i), Subject: "cluster", Mild: true}))
	}
	s := amid(t, crowd...)
	s.expect(fsm.CodeLimit, fsm.UpdateKey{Name: "k", SetLabels: []fsm.Label{{Name: "users", Value: "bob"}}})
	s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "test"})
}

// TestAReceiptSaysHowMuchWasErased, and the state says through which index every disk must erase.
func TestAReceiptSaysHowMuchWasErased(t *testing.T) {
	s, _ := reachable(t, fsm.ClassStandard, fsm.StateDestroying)
	s.must(fsm.RecordErasure{Node: "n2", Erasure: fsm.ErasureDevice, Epoch: 7, Erased: []fsm.ErasedVersion{{Key: fsm.KeyID(uuid("k")), Version: 1}}})
	state := restored(t, snapshot(t, s.m.State())).State()
	k, _ := state.KeyByID(fsm.KeyID(uuid("k")))
	v := k.Versions[0]
	if r := v.Destruction.Receipts[0]; r.Erasure != fsm.ErasureDevice || r.StorageEpoch != 7 || state.Cluster().ErasedAt != v.ChangedIndex {
		t.Errorf("%+v; erased at %d, and the destruction began at %d", r, state.Cluster().ErasedAt, v.ChangedIndex)
	}
}
