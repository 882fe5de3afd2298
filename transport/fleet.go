package transport

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/aws"
)

// fleet is for the health check of Amazon's KMS, which cannot wait for a node that is down. So what it says of other nodes comes from
// this node's state and from gossip.
func (s *Server) fleet() ([]aws.Node, error) {
	if err := s.checks.Ready(); err != nil {
		return nil, s.pipeline.Explain(err)
	}
	plane := s.cfg.Vault.Control
	state, all := plane.State(), []aws.Node{{ID: s.cfg.Node}}
	for _, n := range state.Nodes() {
		node := aws.Node{ID: string(n.ID), HSM: n.Device.HSM, Software: n.Device.Software, Serving: true}
		if n.ID == plane.Node {
			all[0] = node
		} else if !n.Witness && n.RemovedAt == 0 {
			heard := plane.Peers.Gossip(n.ID)
			node.Serving = state.Serves(n.ID, n.UnsealedBoot) && state.Standing(n) == fsm.StandingServing &&
				(heard == "alive" || heard == "unknown") // nothing is known without gossip
			all = append(all, node)
		}
	}
	return all, nil
}
