package members

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

// askWithProgress is askFor, and also sets NodeStatus.Behind. It waits for a node that trails as long as for one that is silent.
func (k *Keeper) askWithProgress(ctx context.Context, s *fsm.State, q StatusQuery) ([]NodeStatus, disowning) {
	until := time.Now().Add(k.plane.AskTimeout())
	nodes, disowned := k.askFor(ctx, s, q)
	leader, _ := k.plane.Proposer.Leader()
	if leader = cmp.Or(leader, leaderOf(nodes)); leader == "" {
		return nodes, disowned // nobody can catch up
	}
	behind := topology.Behind(ctx, readingOf(nodes), leader, until, func(trailing []fsm.NodeID) topology.Reading {
		return readingOf(control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) NodeStatus {
			if slices.Contains(trailing, n.ID) {
				if answer, err := control.Ask[NodeStatus](ctx, k.plane, n.ID, kindStatus, StatusQuery{SkipDigests: true}); err == nil {
					return NodeStatus{ID: n.ID, Applied: answer.Applied}
				}
			}
			return NodeStatus{ID: n.ID, Role: unreachable}
		}))
	})
	for i, n := range nodes {
		nodes[i].Behind = slices.Contains(behind, n.ID)
	}
	return nodes, disowned
}

func readingOf(nodes []NodeStatus) topology.Reading {
	r := topology.Reading{}
	for _, n := range nodes {
		if n.Role != unreachable {
			r[n.ID] = n.Applied
		}
	}
	return r
}
