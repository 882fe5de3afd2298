package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

// removal is one run of node remove.
type removal struct {
	req  *vaultpb.ChangeNodeRequest
	away string // set by check: the voters for which the removal would wait
}

// mustBeSafe reports whether the removal is refused if the quorum would depend on the node that leaves.
func (r *removal) mustBeSafe() bool { return !r.req.GetForce() && !r.req.GetStolen() }

// check refuses such a removal before the user is asked to confirm it, or warns of it.
func (r *removal) check(ctx context.Context, e *cli.Env, c *client.Client) error {
	s, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return nil // the node checks too, and the removal's own error says more
	}
	name := r.req.GetNode()
	short := shortfallWithout(s, name)
	if short.Len() == 0 {
		return nil
	}
	r.away = strings.Join(short.Away, " or ")
	// A repeated request must get its first answer, and not the claim that nothing was changed.
	begun := slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool {
		return n.GetId() == name && n.GetStanding() == fsm.StandingRemoving.String()
	})
	switch {
	case r.mustBeSafe() && !begun:
		return kind.New(kind.Conflict, fmt.Sprintf("node %s was not removed, because no majority of the other voters can be relied on", name),
			map[string]string{kind.MetaTry: short.BeforeRemoval(name) + "; --force removes it anyway, and puts the quorum at risk"})
	case len(short.Unfit) > 0:
		e.Say("warning: without %s, the cluster can lose its quorum at the next election or restart, so add a node: %s",
			name, strings.Join(short.Unfit, "; "))
		if r.away != "" {
			e.Say("warning: %s", r.advice())
		}
	case r.req.GetStolen():
		e.Say("warning: no majority of the other voters responds, so the cluster has no quorum without %s: %s", name, r.advice())
	default:
		e.Say("warning: no majority of the other voters responds, so %s stops using keys but the quorum still depends on it: %s",
			name, r.advice())
	}
	return nil
}

// advice says what completes the removal. Nobody can keep a stolen node running.
func (r *removal) advice() string {
	if r.req.GetStolen() {
		return fmt.Sprintf("bring %s back now", r.away)
	}
	return fmt.Sprintf("keep %s running until %s is back", r.req.GetNode(), r.away)
}

// send requests the removal, after check.
func (r *removal) send(ctx context.Context, c *client.Client) (*vaultpb.ChangeNodeReply, error) {
	reply, err := c.ChangeNode(ctx, r.req)
	if r.req.GetStolen() && r.away != "" && kind.Of(err) == kind.BarrierPending { // the node advises only on other removals
		metadata := map[string]string{}
		maps.Copy(metadata, kind.Metadata(err))
		metadata[kind.MetaTry] = r.advice()
		err = kind.New(kind.BarrierPending, err.Error(), metadata)
	}
	return reply, err
}

// shortfallWithout returns the voters that do not count, if the others that stay after the removal of a node are no majority.
func shortfallWithout(s *vaultpb.StatusReply, name string) topology.Shortfall {
	member := slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetId() == name })
	counted, short := advice.OtherVoters(s, name)
	if stay := len(counted) + short.Len(); !member || len(counted) > stay/2 {
		return topology.Shortfall{}
	}
	return short
}
