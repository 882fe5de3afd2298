package logline_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
)

// corpus has an entry for each shape of event that the tests of release 0.7 reach. See fsm/testdata/replay.
const corpus = "../../../fsm/testdata/release-82c969cf/entries.cbor.gz"

// laterEvents are samples of the events that were added after that release.
var laterEvents = []fsm.Event{
	{
		Action: fsm.ActionRetire, Subject: "cluster",
		Detail: "folder=pay retirement=7 replaced_before=2030-01-01T00:00:00Z destroy_from=2030-05-01T00:00:00Z algorithms=encryption",
	},
	{Action: fsm.ActionSignOff, Subject: "key/pay/k", Version: 1, Detail: "folder=pay retirement=7 destroy_from=2030-05-01T00:00:00Z"},
	{Action: "key.continue-retirement", Subject: "cluster", To: fsm.RetirementDone, Detail: "folder=pay retirement=7 versions=1000"},
	{Action: fsm.ActionCancelRetirement, Subject: "cluster", Detail: "folder=pay retirement=9"},
	{Action: fsm.ActionProve, Subject: "key/pay/k", Version: 2, From: "pre-active", To: "active", Detail: "proof=passed"},
	{Action: "key.complete-move", Subject: "key/pay/k"},
	{Action: "key.allow-rotation", Subject: "key/pay/k", Detail: "source_version=2"},
}

// transition is the part of the corpus's frozen format that leads to events.
type transition struct {
	From     [32]byte `cbor:"1,keyasint"`
	Index    uint64   `cbor:"2,keyasint"`
	Entry    []byte   `cbor:"3,keyasint"`
	Alone    bool     `cbor:"4,keyasint"`
	To       [32]byte `cbor:"7,keyasint"`
	Snapshot []byte   `cbor:"8,keyasint"`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// emitted returns the events that the state machine makes of the corpus.
func emitted(t *testing.T) (all []fsm.Event) {
	t.Helper()
	data, err := os.ReadFile(corpus)
	must(t, err)
	unpacked, err := gzip.NewReader(bytes.NewReader(data))
	must(t, err)
	empty := fsm.New().State()
	states := map[[32]byte]*fsm.State{empty.Digest(): empty}
	for in := cbor.NewDecoder(unpacked); ; {
		var tr transition
		err := in.Decode(&tr)
		if errors.Is(err, io.EOF) {
			return all
		}
		must(t, err)
		after, events := tr.apply(t, states[tr.From])
		states[tr.To] = after
		all = append(all, events...)
	}
}

func (tr transition) apply(t *testing.T, before *fsm.State) (*fsm.State, []fsm.Event) {
	t.Helper()
	if tr.Index == 0 {
		m := fsm.New()
		must(t, m.Restore(bytes.NewReader(tr.Snapshot)))
		return m.State(), nil
	}
	m := fsm.Continue(before)
	if tr.Alone {
		entry, err := fsm.DecodeEntry(tr.Entry)
		must(t, err)
		_, events := m.ApplyAlone(tr.Index, entry)
		return m.Publish(), events
	}
	_, events, err := m.Apply(tr.Index, tr.Entry)
	must(t, err)
	return m.Publish(), events
}
