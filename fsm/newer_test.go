package fsm_test

import (
	"bytes"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/release/releasetest"
)

func TestASnapshotOfANewerRelease(t *testing.T) {
	for what, data := range map[string][]byte{
		"a higher format":             bytes.Replace(sealed(header(nil)), []byte("snapshot 1"), []byte("snapshot 2"), 1),
		"a higher level":              sealed(header(map[int]any{3: fsm.Cluster{FeatureLevel: fsm.FeatureLevel + 1}})),
		"an unknown field":            sealed(header(map[int]any{99: 1})),
		"an unknown kind of a record": sealed(header(map[int]any{1: 1}), record{kind: 200}),
	} {
		releasetest.Refused(t, what, fsm.New().Restore(bytes.NewReader(data)), fsm.ErrSnapshot)
	}
}

func TestAnEventOfANewerRelease(t *testing.T) {
	data := fsm.Event{}.Encode()
	data[0]++
	_, err := fsm.DecodeEvent(data)
	releasetest.Refused(t, "the event", err, fsm.ErrEvent)
}

func TestAnEntryOfANewerRelease(t *testing.T) {
	_, err := fsm.DecodeCommand(canonicalCBOR(map[int]any{1: 9999, 2: true}))
	releasetest.Refused(t, "an unknown command", err, fsm.ErrUnknownEntry)

	s := newStage(t)
	first := s.init(true)
	first.FeatureLevel = fsm.FeatureLevel + 1
	_, _, err = s.m.Apply(1, encode(t, fsm.Entry{Command: first, Actor: alice, RequestID: s.requestID()}.Stamped(s.clock)))
	releasetest.Refused(t, "a higher level", err, fsm.ErrUnknownEntry)
}
