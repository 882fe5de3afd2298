package advice

import (
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

var fitnessWordings = []wording{
	remedied(alert.HSMFailing, "check the device and its connection, and read that node's log"),
	remedied(alert.DiskSlow, "check the volume's limits, and what else writes to it"),
}

func fitnessOf(n *vaultpb.NodeStatus) topology.Fitness {
	f := n.GetFitness()
	return topology.Fitness{
		DiskLatency: f.GetDiskLatency().AsDuration(), DiskSlow: f.GetDiskSlow(), DiskStalled: f.GetDiskStalled(),
		DeviceFails: f.GetDeviceFails(), FaultyLinks: f.GetFaultyLinks(),
	}
}

// Unfit says which of a node's parts is sick, the HSM first; "" if none is.
func Unfit(n *vaultpb.NodeStatus) string {
	switch f := n.GetFitness(); {
	case f.GetDeviceFails():
		return "its HSM is failing"
	case f.GetDiskStalled():
		return "its disk is stalled"
	case f.GetDiskSlow():
		return "its disk is slow"
	}
	return ""
}

// dependable reports whether a node can take part in an election, and connect to a node that has restarted. A disk
// that is only slow allows both.
func dependable(n *vaultpb.NodeStatus) bool {
	return !n.GetFitness().GetDeviceFails() && !n.GetFitness().GetDiskStalled()
}
