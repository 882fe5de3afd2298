package config

import (
	"errors"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/identity/members"
)

// Member describes the node as it introduces itself to a cluster.
func (c Config) Member() members.Description {
	return members.Description{
		ID: fsm.NodeID(c.Node), Datacenter: c.Datacenter, ClusterAddr: c.Cluster.Advertise, APIAddr: c.API.Advertise,
		APINames: c.API.Names, Witness: c.Witness, Software: version.String(),
	}
}

// MayBegin refuses a node that cannot be a cluster's first: somebody has to use the keys.
func (c Config) MayBegin() error {
	if c.Witness {
		return errors.New("witness: true is set, and a witness uses no keys: initialise the cluster on another node, and let this one join")
	}
	return nil
}

// PeerAddresses returns the addresses of the members that have moved.
func (c Config) PeerAddresses() map[cluster.NodeID]string {
	moved := map[cluster.NodeID]string{}
	for id, addr := range c.Peers {
		moved[cluster.NodeID(id)] = addr
	}
	return moved
}

// Timers returns the timers that the setting network asks for; the zero value lets the node fit them to the round trips.
func (c Config) Timers() cluster.Timers {
	switch c.Network {
	case "lan":
		return cluster.LAN()
	case "wan":
		return cluster.WAN()
	}
	return cluster.Timers{}
}
