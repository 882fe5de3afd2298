package fsm_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// wantNoWrites checks that nothing of a state can be written, and that the error names the damage.
func wantNoWrites(t *testing.T, s *fsm.State, since *fsm.Baseline, names string) {
	t.Helper()
	for what, write := range map[string]func(io.Writer) error{
		"snapshot": s.WriteSnapshot, "backup": s.WriteCheckedSnapshot,
		"increment": func(w io.Writer) error { return s.WriteDelta(w, since) },
	} {
		var file bytes.Buffer
		if err := write(&file); !errors.Is(err, fsm.ErrDamaged) || !strings.Contains(err.Error(), names) || file.Len() > 0 {
			t.Errorf("%s: %d bytes, and the error %v", what, file.Len(), err)
		}
	}
}

// A command that changes a damaged key would otherwise store the wrong bit under a fresh checksum.
func TestApplyNotesDamageAndHasTheSameResult(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: "ed25519", Material: material(1)})
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("other")), Name: "other", Algorithm: "ed25519", Material: material(1)})
	good := snapshot(t, s.m.State())
	m := restored(t, good)
	since := m.State().Baseline()
	fsm.ExpectDamage(m.State())
	m.State().KeyRecord("k").Versions[0].Blob[0] ^= 1

	want := s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionSuspend, Reason: "r"})
	got, _, err := m.Apply(s.index, s.log[len(s.log)-1])
	if err != nil || got != want || m.Publish().Tree() != s.m.State().Tree() {
		t.Fatalf("the damaged replica has %+v and %v, and a healthy one %+v", got, err, want)
	}
	if m.State().Damage() == nil {
		t.Fatal("Apply did not note the damage")
	}
	wantNoWrites(t, m.State(), since, `key "k"`)
	if m.State().CheckKey("k") == nil || m.State().CheckKey("other") != nil {
		t.Errorf("the changed key: %v; the other key: %v", m.State().CheckKey("k"), m.State().CheckKey("other"))
	}

	if err := m.Restore(bytes.NewReader(good)); err != nil {
		t.Fatal(err)
	}
	wantNoWrites(t, m.State(), since, `key "k"`) // a snapshot from the leader is no restart
	if err := restored(t, good).State().CheckRecords(); err != nil {
		t.Errorf("after a restart: %v", err)
	}
}

func comparableDigest(t *testing.T, s *fsm.State) [32]byte {
	t.Helper()
	digest, err := s.ComparableDigest(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

func TestLookingForAKeyWithADamagedNameNotesTheDamage(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "pay", Algorithm: "ed25519", Material: material(1)})
	state := restored(t, snapshot(t, s.m.State())).State()
	fsm.DamageName(state, "pay")
	if state.KeyRecord("absent") != nil || state.Damage() != nil {
		t.Fatalf("another name finds the damage: %v", state.Damage())
	}
	if state.KeyRecord("pay") != nil || state.Damage() == nil || !errors.Is(state.CheckKey("pay"), fsm.ErrDamaged) {
		t.Errorf("the damage is %v, and the key's check says %v", state.Damage(), state.CheckKey("pay"))
	}
}
