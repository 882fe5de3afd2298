package advice

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

// catchUpWithin is three times the longest that a follower across sites waits to hear of a commit.
const catchUpWithin = 3 * time.Second

// StatusWithProgress returns the last of one or more statuses, in which every node that does not keep up is marked as behind.
// Nodes of 1.0.0-rc.1 do not mark them, and CanRestart is asked before the first node is upgraded.
func StatusWithProgress(ctx context.Context, status func() (*vaultpb.StatusReply, error)) (*vaultpb.StatusReply, error) {
	until := time.Now().Add(catchUpWithin)
	s, err := status()
	if err != nil || !leaderIn(s).Known {
		return s, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	behind := topology.Behind(ctx, readingOf(s), fsm.NodeID(s.GetLeader()), until, func([]fsm.NodeID) topology.Reading {
		if s, err = status(); err != nil {
			cancel()
		}
		return readingOf(s)
	})
	for _, n := range s.GetNodes() {
		n.Behind = n.GetBehind() || slices.Contains(behind, fsm.NodeID(n.GetId()))
	}
	return s, err
}

// readingOf leaves out the nodes that are known to be behind, so that nobody waits for them twice.
func readingOf(s *vaultpb.StatusReply) topology.Reading {
	r := topology.Reading{}
	for _, n := range s.GetNodes() {
		if n.GetRole() != "unreachable" && !n.GetBehind() {
			r[fsm.NodeID(n.GetId())] = n.GetApplied()
		}
	}
	return r
}

func behindWarning(n *vaultpb.NodeStatus) string {
	return fmt.Sprintf("node %s is behind the leader, so the quorum cannot rely on it; stop no other voter, and if that lasts, "+
		"read the server logs of this node and the leader", n.GetId())
}
