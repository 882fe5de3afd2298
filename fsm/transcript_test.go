package fsm_test

// scripts/replay.sh copies this file into the source of a release, so it may only use what every release has.

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

// A transcript is what one build made of many entries: a gzipped sequence of transitions in CBOR. They form a tree, because sequences
// share their beginnings. A transition starts from the empty state or from the state after an earlier transition.
type transition struct {
	From     [32]byte   `cbor:"1,keyasint,omitzero"` // the digest of the state before
	Index    uint64     `cbor:"2,keyasint,omitempty"`
	Entry    []byte     `cbor:"3,keyasint,omitempty"`
	Alone    bool       `cbor:"4,keyasint,omitempty"` // it was applied with ApplyAlone
	Result   fsm.Result `cbor:"5,keyasint,omitzero"`  // without its message, which may change
	Events   [][32]byte `cbor:"6,keyasint,omitempty"` // the SHA-256 of each encoded event
	To       [32]byte   `cbor:"7,keyasint,omitzero"`  // the digest of the state after
	Snapshot []byte     `cbor:"8,keyasint,omitempty"` // of the state after; only some have one
}

// restores reports whether the transition has no entry, and only brings a state in its snapshot.
func (tr transition) restores() bool { return tr.Index == 0 }

// action is that of the entry; empty if this build cannot decode it.
func (tr transition) action() fsm.Action {
	e, err := fsm.DecodeEntry(tr.Entry)
	if err != nil {
		return ""
	}
	return fsm.ActionOf(e.Command)
}

func hashEvents(events []fsm.Event) (hashes [][32]byte) {
	for _, e := range events {
		hashes = append(hashes, sha256.Sum256(e.Encode()))
	}
	return hashes
}

func readTranscript(t *testing.T, file string) (all []transition) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	for in := cbor.NewDecoder(plain); ; {
		var tr transition
		if err := in.Decode(&tr); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		all = append(all, tr)
	}
}

// replayTranscript applies every entry with this build, and returns how many transitions it compared. It leaves out what follows a
// difference, because that would differ too. ofLaterBuild says that the transcript may have commands that this build does not know.
// Those cannot be compared, and unknown counts them.
func replayTranscript(t *testing.T, all []transition, ofLaterBuild bool) (compared, unknown int) {
	t.Helper()
	empty := fsm.New().State()
	states, lastUse := map[[32]byte]*fsm.State{empty.Digest(): empty}, map[[32]byte]int{}
	for i, tr := range all {
		lastUse[tr.From] = i
	}
	differences := map[fsm.Action]int{}
	for i, tr := range all {
		before := states[tr.From]
		if lastUse[tr.From] == i {
			delete(states, tr.From)
		}
		if before == nil && !tr.restores() {
			continue
		}
		after, err := tr.replay(before, ofLaterBuild)
		if ofLaterBuild && errors.Is(err, fsm.ErrUnknownEntry) && tr.Result.Code == fsm.CodeUnsupported && len(tr.Events) == 0 {
			unknown++
			continue // the later build refused it for its level, and never proposes it
		}
		if err != nil {
			if differences[tr.action()]++; differences[tr.action()] == 1 {
				t.Errorf("transition %d, %s at index %d: %v", i, tr.action(), tr.Index, err)
			}
			continue
		}
		if compared++; lastUse[tr.To] > i {
			states[tr.To] = after
		}
	}
	if len(differences) > 0 {
		t.Errorf("entries that replay differently, by action: %v. Replay at a released feature level is frozen: "+
			"keep the old behaviour, and put the new one behind the next level (see DESIGN.md)", differences)
	}
	return compared, unknown
}

// replay returns the state after the transition, or the first difference from what was recorded.
func (tr transition) replay(before *fsm.State, ofLaterBuild bool) (after *fsm.State, err error) {
	if !tr.restores() {
		if after, err = tr.apply(fsm.Continue(before)); err != nil || tr.Snapshot == nil {
			return after, err
		}
		var own bytes.Buffer
		if err := after.WriteSnapshot(&own); err != nil || !bytes.Equal(own.Bytes(), tr.Snapshot) {
			return nil, errors.Join(errors.New("the snapshot of the same state has other bytes"), err)
		}
	}
	m := fsm.New()
	if err := m.Restore(bytes.NewReader(tr.Snapshot)); err != nil {
		return nil, err
	}
	if after != nil && ofLaterBuild && fsm.FeatureLevel == 1 {
		return after, nil // release 0.2 does not restore all of its own snapshots to their digests: see UseAccount.UnmarshalCBOR
	}
	if got := m.State().Digest(); got != tr.To {
		return nil, fmt.Errorf("the snapshot restores to the digest %x, and %x was recorded", got, tr.To)
	}
	return cmp.Or(after, m.State()), nil
}

func (tr transition) apply(m *fsm.Machine) (*fsm.State, error) {
	var r fsm.Result
	var events []fsm.Event
	e, err := fsm.DecodeEntry(tr.Entry)
	if !tr.Alone {
		r, events, err = m.Apply(tr.Index, tr.Entry)
	} else if err == nil {
		r, events = m.ApplyAlone(tr.Index, e)
	}
	if err != nil {
		return nil, err
	}
	after, message := m.Publish(), r.Message
	switch r.Message = ""; {
	case r != tr.Result:
		return nil, fmt.Errorf("the result is %+v %q, and %+v was recorded", r, message, tr.Result)
	case !slices.Equal(hashEvents(events), tr.Events):
		return nil, fmt.Errorf("the events are not the %d that were recorded: %+v", len(tr.Events), events)
	case after.Digest() != tr.To:
		return nil, fmt.Errorf("the state has the digest %x, and %x was recorded", after.Digest(), tr.To)
	}
	return after, nil
}
