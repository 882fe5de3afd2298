package advice

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// BoundaryRemedy says how a cluster gets the boundary of its devices.
const BoundaryRemedy = "every node needs a device, and seal: ceremony or persistent; see: conclave help device-boundary"

// HasDevice reports whether a node keeps users' keys in a PKCS #11 device. SoftHSM counts, so that a trial gets the same advice.
func HasDevice(n *vaultpb.NodeStatus) bool {
	return !isWitness(n) && protection.Of(n.GetHsm()) == protection.KeysInDevice
}

// ReadsMaster reports whether the process of an unsealed node with this seal mode can get the master key in clear by itself,
// even if the node has a device.
func ReadsMaster(seal string) bool { return seal == "peers" }

// BoundaryGaps names the nodes that remove the boundary of a cluster's devices, or may do so. It is empty if there are no such
// nodes, or if no node has a device.
func BoundaryGaps(nodes []*vaultpb.NodeStatus) string {
	if !slices.ContainsFunc(nodes, HasDevice) {
		return ""
	}
	var peers, embedded, unknown, parts []string
	for _, n := range nodes {
		switch {
		case isWitness(n):
		case n.GetHsm() != "" && !HasDevice(n):
			embedded = append(embedded, n.GetId())
		case ReadsMaster(n.GetSeal()):
			peers = append(peers, n.GetId())
		case n.GetSeal() == "":
			unknown = append(unknown, n.GetId())
		}
	}
	add := func(names []string, cause string) {
		if len(names) > 0 {
			parts = append(parts, quote.Line(strings.Join(names, ", "))+" ("+cause+")")
		}
	}
	add(peers, "seal: peers")
	add(embedded, "embedded token")
	verb := "can"
	if len(parts) == 0 {
		verb = "may be able to"
	}
	add(unknown, "seal mode not reported")
	if len(parts) == 0 {
		return ""
	}
	return "an attacker who controls " + strings.Join(parts, " or ") + " " + verb + " copy every key, despite the HSM devices"
}

func isWitness(n *vaultpb.NodeStatus) bool { return n.GetStanding() == "witness" }
