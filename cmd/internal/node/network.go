package node

import (
	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

// network is vault.Config.Network.
func (n *node) network() topology.View {
	v := topology.View{Node: fsm.NodeID(n.cfg.Node), Setting: n.cfg.Network, AcrossSites: n.cluster.UsesWANTimers()}
	v.Lease, v.Wait = n.cluster.Leases.Length()
	if n.replica.State().Barriers().HasAvailable() {
		v.LowWait = lease.Default().W(lease.Default().Available)
	}
	for _, l := range n.cluster.Links() {
		v.Links = append(v.Links, topology.Link{
			To: fsm.NodeID(l.To), RoundTrip: l.RoundTrip, Steady: l.Steady, Distant: l.RoundTrip > cluster.Distant,
			Silent: l.Silent || l.Impaired, Via: fsm.NodeID(l.Via),
		})
	}
	v.Fitness = map[fsm.NodeID]topology.Fitness{}
	for id, f := range n.cluster.MemberFitness() {
		v.Fitness[fsm.NodeID(id)] = topology.Fitness(f)
	}
	return v
}
