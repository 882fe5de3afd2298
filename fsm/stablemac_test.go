package fsm_test

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

const standardRotation = 365 * 24 * time.Hour

// withMACKeys has keys in the class standard and in a copy of it. Only the key "index" must not rotate.
func withMACKeys(t *testing.T, level uint32) *stage {
	s := cluster(t, true)
	s.raiseTo(level)
	class, _ := s.m.State().Classes().Get(fsm.ClassStandard)
	class.Name = "copied"
	s.must(fsm.CreateClass{Class: class})
	for _, k := range []fsm.CreateKey{
		{Name: "index", Algorithm: "hmac-sha256"},
		{Name: "cipher", Algorithm: "aes-256-gcm"},
		{Name: "cookies", Algorithm: "hmac-sha256", RotateEvery: standardRotation},
		{Name: "tokens", Algorithm: "hmac-sha256", Class: class.Name},
	} {
		k.ID, k.Material = fsm.KeyID(uuid(string(k.Name))), ownMaterial(k.Name)
		s.must(k)
	}
	return s
}

func TestNoBuiltInClassRotatesAnHMACKey(t *testing.T) {
	for _, level := range []uint32{fsm.StableMACLevel - 1, fsm.FeatureLevel} {
		s := withMACKeys(t, level)
		s.clock = s.clock.Add(2 * standardRotation)
		state := s.m.State()
		var due []string
		for _, d := range state.Schedule().Due(s.clock, 100, func(d fsm.Due) bool { return d.Kind != fsm.DueRotate }) {
			due = append(due, d.Subject)
		}
		if slices.Sort(due); !slices.Equal(due, []string{"cipher", "cookies", "tokens"}) {
			t.Errorf("level %d: these rotations are due: %v", level, due)
		}
		index := state.KeyRecord("index")
		if next, steps := s.nextRotation("index"), state.Schedule().Steps(index, s.clock); !next.IsZero() || len(steps) > 0 {
			t.Errorf("level %d: the next rotation is at %s, and the steps are %v", level, next, steps)
		}
		if skipped := index.SkippedControls(state.Classes().Record(index.Class)); len(skipped) != 1 || skipped[0].Control != "rotate_every" {
			t.Errorf("level %d: the skipped controls are %v", level, skipped)
		}
	}
}

// A leader of an earlier release proposes such a rotation, and old logs contain it.
func TestReplicasAcceptTheRotationOfAnHMACKeyOnlyBelowLevel7(t *testing.T) {
	for level, want := range map[uint32]fsm.Code{fsm.StableMACLevel - 1: fsm.CodeOK, fsm.FeatureLevel: fsm.CodeVersionConflict} {
		s := withMACKeys(t, fsm.StableMACLevel-1)
		s.raiseTo(level)
		s.clock = s.clock.Add(standardRotation + time.Hour)
		k := s.key("index")
		due := fsm.Due{Kind: fsm.DueRotate, Subject: "index", Version: 1, At: k.CreatedAt.Add(standardRotation), Revision: k.Revision}
		early := due
		early.At--
		if r, _ := s.apply(fsm.ExecuteDue{Due: early, Material: ownMaterial("early")}); r.Code != fsm.CodeVersionConflict {
			t.Errorf("level %d: a rotation with another date gives %+v", level, r)
		}
		if r, _ := s.apply(fsm.ExecuteDue{Due: due, Material: ownMaterial("second")}); r.Code != want {
			t.Errorf("level %d: the rotation gives %+v", level, r)
		}
	}
}

func TestAnOldVersionOfAnHMACKeyCanBePrimaryAgainFromLevel7(t *testing.T) {
	for level, want := range map[uint32]fsm.Code{fsm.StableMACLevel - 1: fsm.CodeConflict, fsm.FeatureLevel: fsm.CodeOK} {
		s := withMACKeys(t, level)
		s.clock = s.clock.Add(standardRotation + time.Hour)
		if r, _ := s.apply(fsm.UpdateKey{Name: "index", RotateEvery: new(2 * standardRotation)}); r.Code != want {
			t.Errorf("level %d: a period of its own gives %+v", level, r)
		}
		s.must(fsm.RotateKey{Name: "index", ID: s.key("index").ID, Version: 2, Material: ownMaterial("second")})
		if r, _ := s.apply(fsm.UpdateKey{Name: "index", Primary: 1}); r.Code != want {
			t.Errorf("level %d: the return to version 1 gives %+v", level, r)
		}
	}
}
