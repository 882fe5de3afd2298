package fsm_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

func (s *stage) creationEntry(name string) fsm.Entry {
	c := fsm.CreateKey{ID: fsm.KeyID(s.requestID()), Name: fsm.KeyName(name), Algorithm: "ed25519", Material: material(1)}
	return fsm.Entry{Command: c, Actor: alice, RequestID: s.requestID(), Time: s.clock}
}

func TestEveryRehearsedCreationRunsToItsEnd(t *testing.T) {
	s := cluster(t, true)
	repeated := s.creationEntry("a")
	lockdown := s.creationEntry("")
	lockdown.Command = fsm.StartLockdown{Selector: fsm.Selector{Class: "standard"}, Reason: "a drill"}
	if r, _, err := s.m.Apply(s.index+1, encode(t, s.creationEntry("committed"))); err != nil || r.Code != fsm.CodeOK {
		t.Fatal(r, err)
	}
	state := s.m.Publish()
	var keys int
	var panics bool
	fsm.AfterEachCommand(t, func(n int) {
		if keys = n; panics {
			panic("planted")
		}
	})
	for _, step := range []struct {
		name   string
		entry  fsm.Entry
		panics bool
		keys   int // in the copy at the end of the command
	}{
		{name: "the first creation", entry: s.creationEntry("a"), keys: 2},
		{name: "the second shares its copy", entry: s.creationEntry("b"), keys: 3},
		{name: "another command does not", entry: lockdown, keys: 1},
		{name: "a name that only the copy has", entry: repeated, keys: 2},
		{name: "a request that only the copy remembers", entry: repeated, keys: 2},
		{name: "a panic", entry: s.creationEntry("c"), panics: true, keys: 3},
		{name: "the creation after a panic", entry: s.creationEntry("d"), keys: 2},
	} {
		keys, panics = 0, step.panics
		func() {
			defer func() {
				if caught := recover(); (caught != nil) != step.panics || keys != step.keys {
					t.Errorf("%s: %d keys, want %d; panic: %v", step.name, keys, step.keys, caught)
				}
			}()
			state.Rehearse(step.entry)
		}()
	}
}

// The race detector judges this test, because a copy writes to the trees of its original.
func TestAPublishedStateIsCopiedConcurrently(t *testing.T) {
	s := cluster(t, true)
	state, entry := s.m.Publish(), s.creationEntry("k")
	var callers sync.WaitGroup
	for _, copied := range []func() bool{
		func() bool { return fsm.Continue(state).Applied() == state.Applied() },
		func() bool { return state.At(state.Time().Add(time.Hour)).Applied() == state.Applied() },
		func() bool { _, logged := state.Preview(entry); return logged },
	} {
		callers.Go(func() {
			if !copied() {
				t.Error("a copy does not continue its original")
			}
		})
	}
	callers.Wait()
}

func TestConcurrentRehearsalsAreBoundedAndChangeNothing(t *testing.T) {
	s := cluster(t, true)
	digest, state := s.m.Publish().Digest(), s.m.Publish()
	var ran atomic.Int64
	fsm.AfterEachCommand(t, func(keys int) {
		ran.Add(1)
		if keys > 64 {
			t.Errorf("a copy has %d keys", keys)
		}
	})
	entries := make([]fsm.Entry, 400)
	for i := range entries {
		entries[i] = s.creationEntry(fmt.Sprint("k", i))
	}
	var callers sync.WaitGroup
	for own := range slices.Chunk(entries, 100) {
		callers.Go(func() {
			for _, e := range own {
				state.Rehearse(e)
			}
		})
	}
	callers.Wait()
	if ran.Load() != int64(len(entries)) {
		t.Errorf("%d of %d creations ran", ran.Load(), len(entries))
	}
	if state.Digest() != digest {
		t.Error("the state has changed")
	}
}
