package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// checklist has the checks of key protection that no single node can judge.
func checklist(s *vaultpb.StatusReply) []Result {
	holders := slices.DeleteFunc(slices.Clone(s.GetNodes()), witness)
	return []Result{weakestNode(holders), sealModes(holders), masterKey(s), deviceBoundary(holders)}
}

// describe lists the nodes by a property, as "peers: n1, n2; ceremony: n3", and counts its values. It leaves out nodes that report none.
func describe(nodes []*vaultpb.NodeStatus, property func(*vaultpb.NodeStatus) string) (text string, values int) {
	having := map[string][]string{}
	for _, n := range nodes {
		if value := property(n); value != "" {
			having[value] = append(having[value], n.GetId())
		}
	}
	var parts []string
	for _, value := range slices.Sorted(maps.Keys(having)) {
		parts = append(parts, value+": "+strings.Join(having[value], ", "))
	}
	return quote.Line(strings.Join(parts, "; ")), len(parts)
}

func weakestNode(nodes []*vaultpb.NodeStatus) Result {
	const name = "weakest node"
	found, levels := describe(nodes, func(n *vaultpb.NodeStatus) string { return string(protection.Of(n.GetHsm())) })
	switch levels {
	case 0:
		return absent(name, "no node reports its HSM")
	case 1:
		return good(name, "%s", found)
	}
	return warn(name, found, "every node holds the master key, so the weakest one exposes all keys; see: conclave help devices")
}

func sealModes(nodes []*vaultpb.NodeStatus) Result {
	const name = "seal mode"
	found, modes := describe(nodes, (*vaultpb.NodeStatus).GetSeal)
	if modes == 0 {
		return absent(name, "no node reports its seal mode")
	}
	for _, n := range nodes {
		if n.GetSeal() == "persistent" && protection.Of(n.GetHsm()) == protection.PINOnly {
			return warn(name, found, fmt.Sprintf("a copy of node %s's disk and its PIN give the master key; choose another seal mode, "+
				"or seal its keystore: conclave help sealed-keystore", n.GetId()))
		}
	}
	return good(name, "%s", found)
}

func deviceBoundary(nodes []*vaultpb.NodeStatus) Result {
	const name = "device boundary"
	if !slices.ContainsFunc(nodes, advice.HasDevice) {
		return absent(name, "no node keeps its keys in a device")
	}
	if gaps := advice.BoundaryGaps(nodes); gaps != "" {
		return warn(name, gaps, advice.BoundaryRemedy)
	}
	return good(name, "the master key passes through the nodes' processes only in ceremonies")
}

func masterKey(s *vaultpb.StatusReply) Result {
	const name = "master key"
	switch {
	case s.GetMasterGeneration() == 0:
		return absent(name, "it has not been generated yet")
	case s.GetMasterPostQuantum():
		return good(name, "post-quantum")
	}
	return warn(name, "classical: a quantum computer could open the backups", "rotate it: conclave help rotate-master")
}
