package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// destroyed makes a key that bob may use, and destroys it.
func (s *stage) destroyed(name fsm.KeyName) {
	s.t.Helper()
	id := fsm.KeyID(uuid(string(name)))
	s.must(fsm.CreateKey{ID: id, Name: name, Algorithm: "aes-256-gcm", Labels: []fsm.Label{{Name: "users", Value: "bob"}}, Material: material(1)})
	s.must(fsm.SetBudget{Name: name, Limit: fsm.UseLimit{Amount: fsm.Amount{Operations: 1000}}})
	s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: id, Version: 1, At: s.clock}}})
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionDeactivate, Reason: "end of life"})
	s.must(fsm.ChangeKey{Name: name, Action: fsm.ActionDestroy})
	s.clock = s.clock.Add(7 * 24 * time.Hour)
	s.must(fsm.ExecuteDue{Due: s.dueOf(string(name), fsm.DueDestroy)})
	for _, n := range s.m.State().Nodes() {
		s.must(fsm.RecordErasure{Node: n.ID, Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: id, Version: 1}}})
	}
}

// TestADestroyedKeyIsForgotten by everything that serves living keys, and reports about its uses that come late are passed over.
func TestADestroyedKeyIsForgotten(t *testing.T) {
	s := cluster(t, true)
	s.must(fsm.RecordNodeUnsealed{Node: "n1", Boot: "b", Generation: 1, Seen: s.index})
	s.destroyed("earlier")
	_ = s.m.State().Digest() // which remembers what it hashed
	s.destroyed("gone")
	id := fsm.KeyID(uuid("gone"))
	s.must(fsm.RecordUse{Node: "n1", Versions: []fsm.UsedVersion{{Key: id, Version: 1, At: s.clock}}})
	s.must(fsm.ReturnUse{Node: "n1", Boot: "b", Blocks: []fsm.UsedBlock{{Key: id, Version: 1, Used: fsm.Amount{Operations: 1}}}})
	for _, state := range []*fsm.State{s.m.State(), restored(t, snapshot(t, s.m.State())).State()} {
		k, known := state.KeyByID(id)
		if !known || !k.Destroyed() || !k.MayUse("bob") {
			t.Errorf("it is known as %+v", k)
		}
		if state.Ledger().Record(id) != nil || state.Classes().Count("standard") != 0 {
			t.Error("its uses or its class's count are still there")
		}
		if u := state.Ledger().Uses(k); !u.Limit.None() || !u.KnownSince.IsZero() || len(u.Versions) != 0 {
			t.Errorf("its uses are %+v", u)
		}
		if owed := state.Schedule().AwaitingErasure("n1", 0); len(owed) != 0 {
			t.Errorf("receipts are waited for: %v", owed)
		}
		if state.Digest() != s.m.State().Digest() {
			t.Error("restored it is another state")
		}
	}
}

// BenchmarkTombstones prints what a hundred thousand destroyed keys cost, a million with CONCLAVE_LONG=1.
func BenchmarkTombstones(b *testing.B) {
	n := 100_000
	if os.Getenv("CONCLAVE_LONG") == "1" {
		n = 1_000_000
	}
	s := cluster(b, true)
	all := records(b, snapshot(b, s.m.State()))
	for i := range n {
		all = append(all, record{12, canonicalCBOR(fsm.Key{
			ID: fsm.KeyID(fmt.Sprintf("01935f00-0000-7000-8000-%012x", i)), Name: fsm.KeyName(fmt.Sprintf("payments/region-01/key-%08d", i)),
			Algorithm: "aes-256-gcm", Class: "standard", Labels: []fsm.Label{{Name: "users", Value: "bob"}}, CreatedAt: opening, Revision: uint64(i), Primary: 1,
			Versions: []fsm.KeyVersion{{Version: 1, State: fsm.StateDestroyed, ChangedAt: opening, Destruction: &fsm.Destruction{DoneAt: opening}}},
		})})
	}
	data := sealed(all...)
	all = nil
	for b.Loop() {
		m := fsm.New()
		before := heap()
		restore := worked(func() {
			if err := m.Restore(bytes.NewReader(data)); err != nil {
				b.Fatal(err)
			}
		})
		b.ReportMetric((heap()-before)/float64(n), "B/tombstone")
		for unit, w := range map[string]work{
			"ns/restored": restore, "ns/digested": worked(func() { m.State().Digest() }),
			"ns/written": worked(func() {
				if err := m.State().WriteSnapshot(io.Discard); err != nil {
					b.Fatal(err)
				}
			}),
		} {
			b.ReportMetric(float64(w.thread)/float64(n), unit)
		}
	}
}

// TestACompromisedKeyNeverComesBack: not by an old file, whether it has a public half or not, and not after its destruction or a restart.
func TestACompromisedKeyNeverComesBack(t *testing.T) {
	secret := material(1)
	secret.PublicKey = nil
	for algorithm, m := range map[string]fsm.Material{"ed25519": material(1), "aes-256-gcm": secret} {
		s := cluster(t, true)
		refused := func(when string) {
			t.Helper()
			again := fsm.ImportKey{Key: fsm.CreateKey{ID: fsm.KeyID(uuid(when)), Name: fsm.KeyName(when), Algorithm: algorithm, Material: m}, ImportKey: "n1/" + uuid("i")}
			if r, _ := s.apply(again); r.Code != fsm.CodeState {
				t.Errorf("%s, %s: %s %s", algorithm, when, r.Code, r.Message)
			}
		}
		s.must(fsm.CreateKey{ID: fsm.KeyID(uuid("k")), Name: "k", Algorithm: algorithm, Material: m})
		s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionCompromise, Reason: "stolen"})
		refused("compromised")
		s.must(fsm.ChangeKey{Name: "k", Action: fsm.ActionDestroy})
		s.clock = s.clock.Add(7 * 24 * time.Hour)
		s.must(fsm.ExecuteDue{Due: s.dueOf("k", fsm.DueDestroy)})
		for _, n := range s.m.State().Nodes() {
			s.must(fsm.RecordErasure{Node: n.ID, Boot: "boot", Erasure: fsm.ErasureState, Erased: []fsm.ErasedVersion{{Key: fsm.KeyID(uuid("k")), Version: 1}}})
		}
		if k := s.key("k"); !k.Destroyed() {
			t.Fatalf("it is %s", k.Versions[0].State)
		}
		refused("destroyed")
		var snapshot bytes.Buffer
		if err := errors.Join(s.m.State().WriteSnapshot(&snapshot), s.m.Restore(&snapshot)); err != nil {
			t.Fatal(err)
		}
		refused("restarted")
	}
}
