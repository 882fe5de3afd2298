package topology

import (
	"fmt"
	"strings"
)

// Voter is what a status says about a node that votes.
type Voter struct {
	ID          string
	Fitness     Fitness
	Unreachable bool
	NoLease     bool // it is unsealed, and should serve
	Behind      bool // see the function Behind
	Term        uint64
}

// Leader is what a status says about the leader. Without a leader, no voter is blamed for having lost contact with it.
type Leader struct {
	Known bool
	Term  uint64
}

// Counts reports whether a quorum can rely on the voter when another node restarts or leaves.
func (v Voter) Counts(leader Leader) bool {
	cutOff := leader.Known && (v.Term != leader.Term || v.NoLease)
	return v.Fitness.Dependable() && !v.Unreachable && !cutOff && !v.Behind
}

// Dependable reports whether a node can take part in an election, and connect to a node that has restarted. A disk that is only slow
// allows both.
func (f Fitness) Dependable() bool { return !f.DeviceFails && !f.DiskStalled }

// Fault says which of a node's parts is sick, the HSM first, or returns "".
func (f Fitness) Fault() string {
	switch {
	case f.DeviceFails:
		return "its HSM is failing"
	case f.DiskStalled:
		return "its disk is stalled"
	case f.DiskSlow:
		return "its disk is slow"
	}
	return ""
}

// Shortfall has the voters that do not count.
type Shortfall struct {
	Away  []string // the nodes that count again when they are back
	Unfit []string // for each other node, a clause that says why it does not count
	// Behind are the nodes in Away that answer, but do not keep up with the leader.
	Behind []string
}

// Add notes a voter that does not count.
func (s *Shortfall) Add(v Voter) {
	if v.Fitness.Dependable() {
		s.Away = append(s.Away, v.ID)
		if v.Behind && !v.Unreachable {
			s.Behind = append(s.Behind, v.ID)
		}
		return
	}
	s.Unfit = append(s.Unfit, fmt.Sprintf("node %s does not count, because %s", v.ID, v.Fitness.Fault()))
}

// Len returns the number of voters.
func (s Shortfall) Len() int { return len(s.Away) + len(s.Unfit) }

// BeforeRemoval says what must happen before a node can safely leave.
func (s Shortfall) BeforeRemoval(leaving string) string {
	if len(s.Unfit) > 0 { // waiting does not bring an erased token back
		return "add a node first (conclave help add-node); " + strings.Join(s.Unfit, "; ")
	}
	if len(s.Behind) == len(s.Away) {
		return fmt.Sprintf("keep %s running until %s has caught up with the leader; if it does not, conclave status says why",
			leaving, strings.Join(s.Behind, " or "))
	}
	return fmt.Sprintf("keep %s running until %s is back, or replace what is lost first", leaving, strings.Join(s.Away, " or "))
}
