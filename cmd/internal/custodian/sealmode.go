package custodian

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// These are the seal modes in which a node stores the master key, and in which it always needs the custodians.
const (
	persistent = "persistent"
	byCeremony = "ceremony"
)

// sealModes are the nodes' answers to one nonce. They are verified when they are read, because a node that is being admitted has
// other keys than the roster.
type sealModes struct {
	clusterID string
	nonce     []byte
	stated    []*vaultpb.SealMode
}

// of returns the mode that a node has signed, or "" if there is none: the node is down, it or the called node is of an older release,
// or somebody has removed or changed its answer.
func (m sealModes) of(n fsm.RosterNode) string {
	for _, s := range m.stated {
		if s.GetNode() == string(n.ID) && n.Verifies(ceremony.SealModeMessage(m.clusterID, m.nonce, n.ID, s.GetMode()), s.GetSignature()) {
			return s.GetMode()
		}
	}
	return ""
}

// named lists those of the nodes that have a mode.
func (m sealModes) named(nodes []fsm.RosterNode, mode string) string {
	return NodeNames(fsm.Roster{Nodes: slices.DeleteFunc(slices.Clone(nodes), func(n fsm.RosterNode) bool { return m.of(n) != mode })})
}

// describe lists the nodes by mode: "peers (n1, n2), not reported (n3)".
func (m sealModes) describe(nodes []fsm.RosterNode) string {
	modes := each(nodes, m.of)
	slices.Sort(modes)
	return strings.Join(each(slices.Compact(modes), func(mode string) string {
		if mode == "" {
			return fmt.Sprintf("not reported, so possibly persistent (%s)", m.named(nodes, mode))
		}
		return fmt.Sprintf("%s (%s)", quote.Line(mode), m.named(nodes, mode))
	}), ", ")
}

// protection returns a node's signed seal mode and the model of its token. Either is empty if it is not known.
func (m sealModes) protection(n fsm.RosterNode) *vaultpb.NodeStatus {
	status := &vaultpb.NodeStatus{Id: string(n.ID), Seal: m.of(n)}
	for _, s := range m.stated {
		if s.GetNode() == status.GetId() {
			status.Hsm = s.GetHsm()
		}
	}
	return status
}

// weakenedBy says how new nodes would protect the master key less than all nodes that have it now; empty if they would not.
// Of the present nodes only those that answer count, so a node that is down neither causes a refusal nor prevents one.
func (m sealModes) weakenedBy(admitted, present []fsm.RosterNode) string {
	answering := slices.DeleteFunc(each(present, m.protection), func(n *vaultpb.NodeStatus) bool { return n.GetSeal() == "" })
	embedded := func(n *vaultpb.NodeStatus) bool { return n.GetHsm() != "" && !advice.HasDevice(n) }
	peers := func(n *vaultpb.NodeStatus) bool { return advice.ReadsMaster(n.GetSeal()) }
	allDevices := slices.ContainsFunc(answering, advice.HasDevice) && !slices.ContainsFunc(answering, embedded)
	someCeremony := slices.ContainsFunc(answering, func(n *vaultpb.NodeStatus) bool { return n.GetSeal() == byCeremony })
	// Among embedded tokens that all store the master key, peers is the stronger mode.
	avoidsPeers := (allDevices || someCeremony) && !slices.ContainsFunc(answering, peers)

	var losses []string
	for _, n := range each(admitted, m.protection) {
		if allDevices && embedded(n) {
			losses = append(losses, fmt.Sprintf("node %s has the embedded token and the other nodes have HSM devices, so an attacker who "+
				"controls %[1]s could copy every key", n.GetId()))
		}
		if avoidsPeers && peers(n) {
			losses = append(losses, fmt.Sprintf("node %s has seal: peers and no other node does, so %[1]s could get the master key again "+
				"without custodians", n.GetId()))
		}
	}
	return strings.Join(losses, "; ")
}

// boundaryWarning is a line that names the nodes of a roster that remove the boundary of its devices; empty if none does.
func (m sealModes) boundaryWarning(nodes []fsm.RosterNode) string {
	gaps := advice.BoundaryGaps(each(nodes, m.protection))
	if gaps == "" {
		return ""
	}
	return "  Warning: " + gaps + ".\n"
}

// warning is a line for a question about nodes that are to get the master key; empty if none of them stores it.
func (m sealModes) warning(nodes []fsm.RosterNode) string {
	if storing := m.named(nodes, persistent); storing != "" {
		return fmt.Sprintf("  Warning: seal: persistent stores the master key on %s.\n", storing)
	}
	return ""
}

// acceptSealModes shows the modes of the nodes that are about to get a share, and warns if one stores the master key.
// It asks only on request, because a script can have a terminal too, and would wait for ever.
func (t talk) acceptSealModes(ctx context.Context, modes sealModes, nodes []fsm.RosterNode) error {
	t.say.sayf("seal mode: %s", modes.describe(nodes))
	if warning := modes.boundaryWarning(nodes); warning != "" {
		t.say.sayf("%s", strings.TrimSpace(warning))
	}
	storing := modes.named(nodes, persistent)
	if storing == "" {
		return nil
	}
	t.say.sayf("Warning: seal: persistent stores the master key on %s. Such a node needs no custodians after a restart, and anyone who "+
		"has its token and PIN can use every key.", storing)
	if !t.o.ConfirmPersistent {
		return nil
	}
	if err := t.o.ask(ctx, fmt.Sprintf("Have the custodians agreed to store the master key on %s?", storing)); err != nil {
		return fmt.Errorf("no share was given: %w", err)
	}
	return nil
}
