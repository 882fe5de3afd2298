package fsm_test

import (
	"runtime"
	"sync"
	"weak"

	"github.com/conclave-vault/conclave/fsm"
)

// repetition applies the entries of each test a second time, to a cluster that begins at the recorded level. Most tests begin at
// level 1, so a transcript would otherwise have few of the older commands at a later level.
type repetition struct {
	// followers are found by a weak pointer to the test's machine, and dropped with it. A search uses a new machine for each entry, and
	// their followers would fill the memory.
	followers sync.Map
}

type follower struct {
	machine *fsm.Machine
	at      [32]byte // the digest of the state that the test's machine has reached
}

func (r *repetition) follow(o fsm.Observed) {
	key := weak.Make(o.Machine)
	f, follows := r.followers.LoadAndDelete(key)
	if uint(o.After.FeatureLevel()) >= *recordLevel || !o.After.Initialised() {
		return
	}
	var m *fsm.Machine
	switch {
	case follows && f.(follower).at == o.Before.Digest():
		m = f.(follower).machine
	case o.Before.Initialised(): // the test restored this state, or made it in another way
		m = fsm.Continue(o.Before.AtLevel(uint32(*recordLevel)))
	default:
		m, o.Entry = fsm.Continue(o.Before), atRecordedLevel(o.Entry)
	}
	if e, err := fsm.DecodeEntry(o.Entry); o.Alone && err == nil {
		m.ApplyAlone(o.Index, e)
	} else if _, _, err := m.Apply(o.Index, o.Entry); err != nil {
		return // a raise beyond this build's level stops the machine
	}
	r.followers.Store(key, follower{m, o.After.Digest()})
	if !follows {
		runtime.AddCleanup(o.Machine, func(key weak.Pointer[fsm.Machine]) { r.followers.Delete(key) }, key)
	}
}

// atRecordedLevel changes the entry that has initialised a cluster.
func atRecordedLevel(entry []byte) []byte {
	e, err := fsm.DecodeEntry(entry)
	if err != nil {
		panic(err)
	}
	first := e.Command.(fsm.InitCluster)
	first.FeatureLevel = uint32(*recordLevel)
	e.Command = first
	if entry, err = fsm.EncodeEntry(e); err != nil {
		panic(err)
	}
	return entry
}
