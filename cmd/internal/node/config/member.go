package config

import (
	"cmp"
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

// SealMode returns the setting seal, or its default.
func (c Config) SealMode() string { return cmp.Or(c.Seal, "peers") }

// CheckSealChosen refuses a device whose settings name no seal mode. Call it only before a node initialises or joins a cluster.
// A member keeps the default, because any other mode would leave it sealed after an upgrade.
func (c Config) CheckSealChosen() error {
	if c.HSM.Type != PKCS11Type || c.Witness || c.Seal != "" {
		return nil
	}
	return errors.New("a node with a PKCS #11 device must name its seal mode: pass --seal if the command writes the settings file, or " +
		"set seal in that file. With ceremony, custodians unseal the node after every restart. With persistent, the device stores the " +
		"master key. With peers, an attacker who controls the node can copy every key, despite the device. " +
		"See: conclave help device-boundary")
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
