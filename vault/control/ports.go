package control

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Proposer is how a command reaches the log. Errors are this package's: ErrUnavailable when no leader can be reached,
// ErrNotLeader from what only a leader can do, ErrOutcomeUnknown when an entry may or may not have been committed.
type Proposer interface {
	// Propose commits an entry; on the leader only. The response is what the state machine returned.
	Propose(ctx context.Context, entry []byte) (response any, err error)
	// Throttle delays a write of so many bytes while the leader is busy or a serving node is falling behind, for ten
	// seconds at most. The caller calls done when the write has ended. The only error is that of ctx.
	Throttle(ctx context.Context, size int) (done func(), err error)
	// Forward hands a proposal to the leader's handler (Plane.HandlePeer), wherever the leader is.
	Forward(ctx context.Context, kind string, payload []byte) ([]byte, error)
	// Barrier commits an empty entry and waits until everything before it is applied here; on the leader only.
	Barrier(ctx context.Context) error
	// ReadIndex is the index of the last command that the leader had committed when it was asked.
	ReadIndex(ctx context.Context) (uint64, error)
	// AwaitRestriction returns when no node can act against the restriction at index any more, with the nodes that had to be
	// waited for. On the leader only. If ctx ends first: *PendingError.
	AwaitRestriction(ctx context.Context, index uint64) ([]fsm.NodeID, error)
	// Latest returns nil if a process is the latest of its node that this leader has heard; ErrNotLeader if it has not heard it yet, or does not
	// lead; another error if it has heard a later one.
	Latest(node fsm.NodeID, boot string) error
	// Applied is the index that a process has told this leader it has applied; 0 if that is not known.
	Applied(node fsm.NodeID, boot string) uint64
	// Trouble says why this node takes no full part in the consensus; nil if nothing is known to keep it.
	Trouble() error
	IsLeader() bool
	Leader() (fsm.NodeID, bool)
	Term() uint64
	Voters() []fsm.NodeID
}

// Peers is how this node talks to a named other one. The answer comes from Plane.HandlePeer there.
type Peers interface {
	Call(ctx context.Context, to fsm.NodeID, kind string, payload []byte) ([]byte, error)
	// Gossip is what gossip believes of a node ("alive", "gone since TIME", "unknown"): a hint, never authority.
	Gossip(fsm.NodeID) string
}

// PendingError: a restriction is committed, and these nodes may still act against it.
type PendingError struct {
	Index   uint64
	Pending []fsm.NodeID
	Within  time.Duration `cbor:",omitempty"` // how long they may at the most; 0: not known
	// Graces are the nodes that have not heard of it, and may decrypt against it without a quorum. That can take a day, so it is of no use to ask again at once.
	Graces []Grace `cbor:",omitempty"`
	// Advice is what the caller must do meanwhile, if anything. The node that answers the client adds it.
	Advice string `cbor:"-"`
}

// Grace is a node that may decrypt against a restriction, and until when at the latest.
type Grace struct {
	Node  fsm.NodeID
	Until fsm.Time
	// Restrictions is how many wait for it; only Holding counts them.
	Restrictions int `cbor:",omitempty"`
}

// Holding are the nodes for whose graces restrictions wait in a state.
func Holding(s *fsm.State) []Grace {
	var holders []*fsm.Grace
	most := map[fsm.NodeID]int{}
	for _, g := range s.Graces().All() {
		if n, _ := s.Graces().Held(g); n > 0 {
			holders, most[g.Node] = append(holders, g), max(most[g.Node], n)
		}
	}
	all := GracesOf(holders)
	for i := range all {
		all[i].Restrictions = most[all[i].Node]
	}
	return all
}

func (g Grace) String() string {
	return fmt.Sprintf("%s may decrypt until %s", g.Node, g.Until.Time().UTC().Format(time.RFC3339))
}

// GracesOf names each node once, with the latest end among its processes. They come in the order of nodes.
func GracesOf(held []*fsm.Grace) (all []Grace) {
	for _, g := range held {
		if len(all) == 0 || all[len(all)-1].Node != g.Node {
			all = append(all, Grace{Node: g.Node})
		}
		last := &all[len(all)-1]
		last.Until = max(last.Until, g.Until())
	}
	return all
}

func (e *PendingError) Error() string {
	if len(e.Graces) > 0 {
		var says []string
		for _, g := range e.Graces {
			says = append(says, g.String())
		}
		if e.Within > 0 {
			says = append(says, fmt.Sprintf("the serving lease of %s may last for another %s", joined(e.Pending), e.Within.Round(100*time.Millisecond)))
		}
		return fmt.Sprintf("recorded at index %d, and in force on every node that can be reached; but %s", e.Index, strings.Join(says, ", and "))
	}
	bound := ""
	if e.Within > 0 {
		bound = fmt.Sprintf(" for at most %s", e.Within.Round(100*time.Millisecond))
	}
	return fmt.Sprintf("recorded at index %d, but not in force everywhere yet: waiting for %s%s", e.Index, joined(e.Pending), bound)
}
