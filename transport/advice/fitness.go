package advice

import (
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

var fitnessWordings = []wording{
	remedied(alert.HSMFailing, "check the device and its connection, and read that node's log"),
	remedied(alert.DiskSlow, "check the volume's limits, and what else writes to it"),
	{condition: "consensus-trouble", node: behindWarning},
}

func fitnessOf(n *vaultpb.NodeStatus) topology.Fitness {
	f := n.GetFitness()
	return topology.Fitness{
		DiskLatency: f.GetDiskLatency().AsDuration(), DiskSlow: f.GetDiskSlow(), DiskStalled: f.GetDiskStalled(),
		DeviceFails: f.GetDeviceFails(), FaultyLinks: f.GetFaultyLinks(),
	}
}

// Unfit says which of a node's parts is sick, the HSM first; "" if none is.
func Unfit(n *vaultpb.NodeStatus) string { return fitnessOf(n).Fault() }

func dependable(n *vaultpb.NodeStatus) bool { return fitnessOf(n).Dependable() }

// OtherVoters divides the voters other than one node by whether a quorum can rely on them.
func OtherVoters(s *vaultpb.StatusReply, id string) (counted []*vaultpb.NodeStatus, short topology.Shortfall) {
	leader := leaderIn(s)
	if id == s.GetLeader() { // if it has just died, only its followers can tell its term
		leader.Term = max(leader.Term, nodeNamed(s, s.GetNode()).GetTerm())
	}
	for _, n := range s.GetNodes() {
		v := topology.Voter{
			ID: n.GetId(), Fitness: fitnessOf(n), Term: n.GetTerm(), Behind: n.GetBehind(),
			Unreachable: n.GetRole() == "unreachable", NoLease: n.GetStanding() == "no lease",
		}
		switch {
		case !n.GetVoter() || n.GetId() == id:
		case v.Counts(leader):
			counted = append(counted, n)
		default:
			short.Add(v)
		}
	}
	return counted, short
}

func leaderIn(s *vaultpb.StatusReply) topology.Leader {
	leader := nodeNamed(s, s.GetLeader())
	switch {
	case leader == nil || s.GetLeaderless() != "":
		return topology.Leader{}
	case leader.GetRole() == "unreachable" && Unfit(leader) != "": // it still leads, but accepts no connection for a status
		return topology.Leader{Known: true, Term: nodeNamed(s, s.GetNode()).GetTerm()}
	}
	return topology.Leader{Known: true, Term: leader.GetTerm()}
}

// StandingWithFitness is a node's standing for people to read. Programs get the two in separate fields.
func StandingWithFitness(n *vaultpb.NodeStatus) string {
	switch f := n.GetFitness(); {
	case f.GetDeviceFails():
		return n.GetStanding() + ", HSM failing"
	case n.GetBehind():
		return n.GetStanding() + ", behind"
	case f.GetDiskSlow():
		return n.GetStanding() + ", disk slow"
	}
	return n.GetStanding()
}
