package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

func deltaOf(t *testing.T, later *fsm.State, since *fsm.Baseline) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := later.WriteDelta(&b, since); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestADeltaGivesTheLaterState(t *testing.T) {
	s := clusterAtLevel2(t)
	for i := range 200 {
		s.must(aesKey(fmt.Sprint("key-", i), fsm.DerivationNone))
	}
	s.must(granting(allow("administrator/alice", "sign", "key-1")))
	earlier := restored(t, snapshot(t, s.m.Publish())).State()
	since := s.m.Publish().Baseline()
	var delta []byte
	for _, c := range []fsm.Command{
		newObject("o", objectNamed("n")), aesKey("key-100a", fsm.DerivationNone), removing(allow("administrator/alice", "sign", "key-1")),
		fsm.RotateKey{Name: "key-7", ID: fsm.KeyID(uuid("key-7")), Version: 2, Material: ownMaterial("key-7", 2)},
		fsm.ChangeKey{Name: "key-9", Action: fsm.ActionSuspend, Reason: "r"},
	} {
		s.must(c)
		later := s.m.Publish()
		delta = deltaOf(t, later, since)
		got, err := earlier.ApplyDelta(bytes.NewReader(delta))
		if err != nil || got.Digest() != later.Digest() {
			t.Fatalf("after %T: %v", c, err)
		}
		if whole := len(snapshot(t, later)); len(delta) > whole/10 {
			t.Errorf("after %T the delta has %d bytes, and the snapshot %d", c, len(delta), whole)
		}
	}
	for what, try := range map[string]func() (*fsm.State, error){
		"cut":           func() (*fsm.State, error) { return earlier.ApplyDelta(bytes.NewReader(delta[:len(delta)-5])) },
		"another state": func() (*fsm.State, error) { return clusterAtLevel2(t).m.Publish().ApplyDelta(bytes.NewReader(delta)) },
		"repeated": func() (*fsm.State, error) {
			return earlier.ApplyDelta(bytes.NewReader(slices.Concat(delta[:len(delta)-4], delta)))
		},
	} {
		if _, err := try(); !errors.Is(err, fsm.ErrSnapshot) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestWhatBringsMaterial(t *testing.T) {
	s := clusterAtLevel2(t)
	for _, step := range []struct {
		fsm.Command
		brings bool
	}{
		{aesKey("k", fsm.DerivationNone), true},
		{fsm.RotateKey{Name: "k", ID: fsm.KeyID(uuid("k")), Version: 2, Material: ownMaterial("k", 2)}, true},
		{fsm.ImportKey{Key: aesKey("i", fsm.DerivationNone), ImportKey: "n1/" + uuid("import key")}, true},
		{newObject("o"), true},
		{fsm.UpdateObject{Name: objectKey("o"), Attributes: []fsm.Attribute{objectNamed("by which it is found")}}, true},
		{fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "r"}, false},
		{granting(allow("administrator/alice", "sign", "k")), false},
	} {
		r, events := s.apply(step.Command)
		if r.Code != fsm.CodeOK || slices.ContainsFunc(events, fsm.Event.AddsIrreplaceableData) != step.brings {
			t.Errorf("%T: %+v, %v", step.Command, r, events)
		}
	}
}
