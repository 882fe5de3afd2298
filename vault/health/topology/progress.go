package topology

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// Reading has the applied index of each node that answered.
type Reading map[fsm.NodeID]uint64

// rereadAfter is the pause between two readings. A follower of an idle leader hears of a commit within a few such pauses.
const rereadAfter = 50 * time.Millisecond

// Behind returns the nodes of the first reading that do not reach the leader's index of that reading by the given time.
//
// In a busy cluster every follower trails the leader at any one moment, so only a later reading shows whether it keeps up. A node that
// trails is therefore read again at least once. reread must cover the nodes that it is given, unless they no longer answer.
func Behind(ctx context.Context, first Reading, leader fsm.NodeID, until time.Time, reread func([]fsm.NodeID) Reading) []fsm.NodeID {
	goal, answered := first[leader]
	if !answered { // a leader with a failing HSM accepts no connection
		for _, applied := range first {
			goal = max(goal, applied)
		}
	}
	if deadline, bounded := ctx.Deadline(); bounded && time.Until(deadline)/2 < time.Until(until) {
		until = time.Now().Add(time.Until(deadline) / 2) // the caller must still get an answer
	}
	without := func(nodes []fsm.NodeID, r Reading) []fsm.NodeID {
		return slices.DeleteFunc(nodes, func(id fsm.NodeID) bool { return r[id] >= goal })
	}
	behind := without(slices.Sorted(maps.Keys(first)), first)
	for len(behind) > 0 {
		select {
		case <-ctx.Done():
			return behind
		case <-time.After(rereadAfter):
		}
		if behind = without(behind, reread(behind)); !time.Now().Before(until) {
			break
		}
	}
	return behind
}
