package fsm

import (
	"fmt"

	"github.com/conclave-vault/conclave/internal/release"
)

// FeatureLevel is the one in force: what is proposed, written and computed is of this level.
func (s *State) FeatureLevel() uint32 { return s.cluster.FeatureLevel }

// NodeLevel is a member's word on the newest feature level that it understands.
type NodeLevel struct {
	Node        NodeID `cbor:"1,keyasint,omitempty"`
	Understands uint32 `cbor:"2,keyasint,omitempty"`
}

// RaiseFeatureLevel takes the cluster to the next feature level; Nodes is what every member said when it was asked.
type RaiseFeatureLevel struct {
	Level uint32      `cbor:"1,keyasint,omitempty"`
	Nodes []NodeLevel `cbor:"2,keyasint,omitempty"`
}

// dated is true because the waits of earlier destructions count from the raise's stamp: see Schedule.DestructionDate. A cluster that was
// off for long stamps its entries with the time at which it stopped, until somebody confirms the clocks.
func (RaiseFeatureLevel) dated() bool { return true }

// apply takes the cluster one level up. The proposer asked every member; an entry that leaves one out, or names one that
// does not understand the level, is refused, because that member would have to stop. There is no way down: what the higher
// level wrote is on every disk.
func (c RaiseFeatureLevel) apply(x *execution) error {
	now := x.state.cluster.FeatureLevel
	if c.Level != now+1 {
		return refuse(CodeConflict, "the cluster is at feature level %d, and levels are raised one at a time: it cannot go to %d", now, c.Level)
	}
	understands := make(map[NodeID]uint32, len(c.Nodes))
	for _, n := range c.Nodes {
		understands[n.Node] = n.Understands
	}
	for _, n := range x.state.nodes.Values() {
		if understands[n.ID] < c.Level {
			return refuse(CodeUnsupported, "node %s is not known to support feature level %d: upgrade or remove it, and try again", n.ID, c.Level)
		}
	}
	if c.Level > FeatureLevel {
		return x.halt("it raises the feature level to %d, and this release understands %d", c.Level, FeatureLevel)
	}
	x.state.cluster.FeatureLevel = c.Level
	if c.Level == LeaseLevel { // until now each leader granted by its own setting
		x.state.cluster.Lease = LeaseLength{Shortened: x.index}
	}
	if c.Level == FinishedLevel {
		x.state.ledger.WritesSince = x.state.now
	}
	x.emit(Event{
		Subject: clusterSubject, SubjectID: x.state.cluster.ID, From: levelName(now), To: levelName(c.Level),
		Detail: fmt.Sprintf("nodes=%d", x.state.nodes.Len()),
	})
	if c.Level == KeptLevel {
		x.raiseToKeptLevel()
	}
	if c.Level == GenerationsLevel {
		x.stopCAsAtLevelRaise()
	}
	return nil
}

func levelName(level uint32) string { return fmt.Sprintf("level %d", level) }

// halt stops the node at this entry: others apply it, and this release cannot.
func (x *execution) halt(format string, args ...any) error {
	x.stop = release.Newer(ErrUnknownEntry, fmt.Sprintf(format, args...))
	return x.stop
}
