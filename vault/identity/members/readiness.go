package members

import (
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/seal"
)

// Readiness says whether a node that has just started can carry the cluster through the restart of the next node.
type Readiness struct {
	Missing     string // why it cannot; empty if it can
	CatchingUp  bool   // it knows a leader, but does not have the leader's state yet
	NeedsPeople bool   // waiting does not help
}

// Readiness asks the leader and, once this node serves, all other nodes.
func (k *Keeper) Readiness(ctx context.Context) Readiness {
	if _, led := k.plane.Proposer.Leader(); !led {
		return Readiness{Missing: "this node reaches no leader"}
	}
	asking, cancel := k.plane.WithWriteTimeout(ctx, k.plane.AskTimeout())
	defer cancel()
	s, err := k.plane.Current(asking)
	if err != nil {
		return Readiness{Missing: "this node has not caught up with the leader", CatchingUp: true}
	}
	switch self, _ := s.Node(k.plane.Node); {
	case self.Witness: // it only votes
		return Readiness{}
	case s.Cluster().MasterGeneration == 0:
		return Readiness{Missing: "the cluster has no master key yet", NeedsPeople: true}
	case self.DrainedAt != 0:
		return Readiness{Missing: "this node is drained", NeedsPeople: true}
	case k.cfg.Seal.AwaitsCustodians():
		return Readiness{Missing: "custodians must unseal this node", NeedsPeople: true}
	}
	if trouble := k.cfg.Seal.RestartTrouble(); trouble != "" {
		return Readiness{Missing: trouble}
	}
	if err := k.cfg.Seal.Ready(); err != nil {
		return Readiness{Missing: "this node does not serve: " + err.Error()}
	}
	return Readiness{Missing: k.missingRestartKey(ctx)}
}

// missingRestartKey names a restart key that this node has yet to hand out or to receive, or returns "".
func (k *Keeper) missingRestartKey(ctx context.Context) string {
	s := k.plane.State() // it includes the unseal of this process
	if roster, _ := s.Roster(); roster.RestartWithin() == 0 {
		return ""
	}
	self, _ := s.Node(k.plane.Node)
	nodes, _ := k.ask(ctx, s)
	held, needsKeeper := k.cfg.Seal.Keeps(), k.cfg.Seal.Mode() == seal.Peers
	for _, n := range nodes {
		if n.ID == self.ID || n.Standing != fsm.StandingServing.String() && n.Standing != noLease {
			continue
		}
		offers := n.Seal == seal.Peers && n.RestartTrouble == ""
		if offers && !slices.Contains(held, n.ID) {
			return fmt.Sprintf("this node does not hold the restart key of node %s", n.ID)
		}
		// A peer that has not applied the unseal still lists the key of the previous process.
		if n.Applied >= max(self.UnsealedAt, self.OpenedAt) && slices.Contains(n.Keeps, self.ID) {
			needsKeeper = false
		}
	}
	if needsKeeper {
		return "no other node holds this node's restart key"
	}
	return ""
}
