package fsm_test

import (
	"bytes"
	"crypto/sha256"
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

// framed returns records as a delta has them, each with its length and its checksum.
func framed(all ...record) []byte {
	b := sealed(all...)
	return b[len(magicLine) : len(b)-4-sha256.Size]
}

// runOf returns a delta's reference to unchanged records of the earlier state.
func runOf(from, count int) record {
	return record{255, canonicalCBOR(struct {
		From  int `cbor:"1,keyasint,omitempty"`
		Count int `cbor:"2,keyasint,omitempty"`
	}{from, count})}
}

// FuzzAnAppliedDeltaSurvivesASnapshot gives one record of the delta a right length and checksum, so that its mutations are decoded.
func FuzzAnAppliedDeltaSurvivesASnapshot(f *testing.F) {
	data := snapshot(f, furnished(f).m.State())
	earlier, all := restored(f, data).State(), records(f, data)
	apply := func(before []byte, r record, after []byte) (*fsm.State, error) {
		return earlier.ApplyDelta(bytes.NewReader(slices.Concat(before, framed(r), after)))
	}
	add := func(before []byte, r record, after []byte) {
		after = append(after, 0, 0, 0, 0)
		if got, err := apply(before, r, after); err != nil || got.Digest() != earlier.Digest() {
			f.Fatalf("the seed of kind %d does not give the same state: %v", r.kind, err)
		}
		f.Add(before, r.kind, r.body, after)
	}
	add(nil, runOf(0, len(all)), nil)
	for i, r := range all {
		if i == 0 || r.kind != all[i-1].kind {
			add(framed(runOf(0, i)), r, framed(runOf(i+1, len(all)-i-1)))
		}
	}
	f.Fuzz(func(t *testing.T, before []byte, kind byte, body, after []byte) {
		later, err := apply(before, record{kind, body}, after)
		if err != nil {
			if !errors.Is(err, fsm.ErrSnapshot) {
				t.Fatalf("an error of another kind: %v", err)
			}
			return
		}
		if restored(t, snapshot(t, later)).State().Digest() != later.Digest() {
			t.Fatal("the state has another digest after a snapshot and a restore")
		}
	})
}
