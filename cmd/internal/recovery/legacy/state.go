package legacy

import (
	"fmt"
	"maps"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// releasedLevel is the feature level at which the old release initialises a cluster. Only its rules are known here.
const releasedLevel = 4

// State is the part of an old cluster's replicated state that a migration needs. It starts empty (NewState) or from a snapshot
// (ReadSnapshot), and follows the raft log by Apply.
type State struct {
	applied   uint64
	now       fsm.Time
	clusterID string
	dev       bool
	createdAt fsm.Time
	level     uint32
	nodeCA    []byte       // DER
	clientCA  []byte       // DER
	tree      fsm.Frontier // of the lifecycle log, as the snapshot has it

	nodes        map[fsm.NodeID]*fsm.Node
	certificates map[string]*fsm.Certificate
	ceremonies   map[fsm.CeremonyID]*ceremony
	rosters      []fsm.Roster
	master       *fsm.Master
	classes      map[string]*fsm.Class // without the built-in ones, which have no usage limits
	keys         map[fsm.KeyID]*fsm.Key

	uses      map[fsm.KeyID]*fsm.Use
	usesSince fsm.Time
	lapses    map[fsm.NodeID]*lapse
	pending   map[uint64]bool // restrictions that are not known to be in force on every node, by index
}

// ceremony is what a genesis or a roster ceremony has collected so far.
type ceremony struct {
	id     fsm.CeremonyID
	roster fsm.Roster
	deal   fsm.Deal
}

// NewState is the state before the first log entry.
func NewState() *State {
	return &State{
		nodes: map[fsm.NodeID]*fsm.Node{}, certificates: map[string]*fsm.Certificate{}, ceremonies: map[fsm.CeremonyID]*ceremony{},
		classes: map[string]*fsm.Class{}, keys: map[fsm.KeyID]*fsm.Key{}, uses: map[fsm.KeyID]*fsm.Use{},
		lapses: map[fsm.NodeID]*lapse{}, pending: map[uint64]bool{},
	}
}

// checkLevel refuses a state whose entries follow other rules than those of the release.
func (s *State) checkLevel() error {
	if s.level == releasedLevel {
		return nil
	}
	return fmt.Errorf("the cluster was at feature level %d of its release, so a build from before 0.1 initialised it: "+
		"with 0.1, raise the level to %d and let the node take a snapshot (snapshot.threshold)", s.level, releasedLevel)
}

// Inheritance converts the state for today's state machine. The caller adds what the lifecycle log says. The result shares memory
// with the state, so it is valid until the next Apply.
func (s *State) Inheritance() fsm.Inheritance {
	in := fsm.Inheritance{
		ClusterID: s.clusterID, Dev: s.dev, CreatedAt: s.createdAt, NodeCA: s.nodeCA, Applied: s.applied, Time: s.now,
		Nodes: sortedValues(s.nodes), Certificates: sortedValues(s.certificates), Rosters: s.rosters, Classes: sortedValues(s.classes),
		UsesSince: s.usesSince,
	}
	if s.master != nil {
		in.Master = *s.master
	}
	for _, k := range sortedValues(s.keys) {
		if s.uses[k.ID] != nil {
			in.Uses = append(in.Uses, s.finalUse(&k))
		}
		in.Keys = append(in.Keys, withoutEmptyParts(k))
	}
	return in
}

func sortedValues[K ~string, V any](m map[K]*V) []V {
	var all []V
	for _, key := range slices.Sorted(maps.Keys(m)) {
		all = append(all, *m[key])
	}
	return all
}

// withoutEmptyParts gives a key the form in which the state machine keeps it: without empty Metadata and Dates.
func withoutEmptyParts(k fsm.Key) fsm.Key {
	if m := k.Metadata; m.Description == "" && m.Purpose == "" && len(m.Links) == 0 {
		k.Metadata = nil
	}
	k.Versions = slices.Clone(k.Versions)
	for i := range k.Versions {
		if v := &k.Versions[i]; *v.Dates == (fsm.Dates{}) {
			v.Dates = nil
		}
	}
	return k
}
