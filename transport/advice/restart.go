package advice

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CanRestart returns nil if the cluster keeps its quorum without the node, the other nodes will unseal it again, and no node that
// waits to be unsealed depends on it. Otherwise it returns an error of kind NotFound, Unavailable (quorum or level) or Sealed.
// An unfit node may restart even if it stays sealed, unless it is the last that serves. See RestartCaveat.
func CanRestart(s *vaultpb.StatusReply, id string) error {
	refuse := func(k kind.Kind, why string) error {
		return kind.New(k, fmt.Sprintf("do not restart node %s now: %s", id, why), map[string]string{kind.MetaTry: "conclave status"})
	}
	node := nodeNamed(s, id)
	if node == nil {
		return kind.New(kind.NotFound, fmt.Sprintf("there is no node %q", id), map[string]string{kind.MetaTry: "conclave node list"})
	}
	if ServesNoApplication(s) {
		return kind.New(kind.Unavailable, fmt.Sprintf("do not restart node %s now: %s", id, upgradeRoutes(s)),
			map[string]string{kind.MetaTry: "conclave help upgrade"})
	}
	if why := quorumWithout(s, id); why != "" {
		return refuse(kind.Unavailable, why)
	}
	if why := staysSealed(s, node); why != "" && (Unfit(node) == "" || servesAlone(s, node)) {
		return refuse(kind.Sealed, "it would need custodians afterwards, because "+why)
	}
	for _, n := range s.GetNodes() {
		// An unsealed node hands out its restart key again. A node that is down or sealed cannot.
		if n.GetSealed() && slices.Equal(keepersOf(s, n), []string{id}) {
			return refuse(kind.Sealed, fmt.Sprintf("it holds the only restart key of node %s, which is down or sealed", n.GetId()))
		}
	}
	return nil
}

// RestartCaveat returns a warning for a restart that CanRestart allows only because the node is unfit, or "".
func RestartCaveat(s *vaultpb.StatusReply, id string) string {
	if why := staysSealed(s, nodeNamed(s, id)); why != "" {
		return fmt.Sprintf("node %s may need custodians afterwards, because %s", id, why)
	}
	return ""
}

// servesAlone reports whether a node is unsealed, and no dependable node would serve without it.
func servesAlone(s *vaultpb.StatusReply, node *vaultpb.NodeStatus) bool {
	return !node.GetSealed() && !slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool {
		return n != node && dependable(n) && n.GetStanding() == fsm.StandingServing.String()
	})
}

func nodeNamed(s *vaultpb.StatusReply, id string) *vaultpb.NodeStatus {
	if i := slices.IndexFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetId() == id }); i >= 0 {
		return s.GetNodes()[i]
	}
	return nil
}

// quorumWithout says why the other voters are no quorum, or returns "".
func quorumWithout(s *vaultpb.StatusReply, id string) string {
	if !leaderIn(s).Known {
		return "the cluster has no leader"
	}
	others, short := OtherVoters(s, id)
	voters := len(others) + short.Len()
	if nodeNamed(s, id).GetVoter() {
		voters++
	}
	left := connectedWithout(others, id)
	if left > voters/2 {
		return ""
	}
	why := fmt.Sprintf("%d of %d voters would be left, and a quorum needs %d", left, voters, voters/2+1)
	why = strings.Join(append([]string{why}, short.Unfit...), "; ")
	if len(short.Behind) > 0 {
		why += "; behind the leader: " + strings.Join(short.Behind, ", ")
	}
	if away := slices.DeleteFunc(short.Away, func(id string) bool { return slices.Contains(short.Behind, id) }); len(away) > 0 {
		why += "; not in contact with the leader: " + strings.Join(away, ", ")
	}
	if left < len(others) {
		why += "; the other voters reach each other only through this node, if at all"
	}
	return why
}

// connectedWithout returns the most nodes that one of them still reaches, itself included, when another node relays nothing.
// A node that reports no links is taken to reach all.
func connectedWithout(nodes []*vaultpb.NodeStatus, relay string) (most int) {
	for _, from := range nodes {
		reached := 0
		for _, to := range nodes {
			lost := func(l *vaultpb.NodeLink) bool {
				return l.GetTo() == to.GetId() && (l.GetVia() == relay || l.GetVia() == "" && l.GetSilent())
			}
			if !slices.ContainsFunc(from.GetLinks(), lost) {
				reached++
			}
		}
		most = max(most, reached)
	}
	return most
}

// staysSealed says why the other nodes would not unseal a node, or returns "".
func staysSealed(s *vaultpb.StatusReply, n *vaultpb.NodeStatus) string {
	switch {
	case n.GetStanding() == fsm.StandingWitness.String():
		return "" // a witness is never unsealed
	case outOfService(n):
		return "it is " + n.GetStanding()
	case n.GetRestartTrouble() != "":
		return quote.Line(n.GetRestartTrouble())
	case n.GetSealed() && n.GetRole() != "unreachable":
		return "it is sealed already"
	case len(keepersOf(s, n)) == 0:
		return "no unsealed node holds its restart key (see: conclave help restart)"
	case !slices.ContainsFunc(keepersOf(s, n), func(id string) bool { return dependable(nodeNamed(s, id)) }):
		return "only unfit nodes hold its restart key"
	}
	return ""
}

func outOfService(n *vaultpb.NodeStatus) bool {
	out := []string{fsm.StandingDraining.String(), fsm.StandingDrained.String(), fsm.StandingRemoving.String()}
	return slices.Contains(out, n.GetStanding())
}

// keepersOf returns the nodes that hold a node's restart key and can return it.
func keepersOf(s *vaultpb.StatusReply, n *vaultpb.NodeStatus) []string {
	return slices.DeleteFunc(slices.Clone(n.GetRestartKeepers()), func(id string) bool {
		return id == n.GetId() || nodeNamed(s, id).GetStanding() != fsm.StandingServing.String()
	})
}

// SealModes lists the nodes' seal settings in the way of Releases.
func SealModes(nodes []*vaultpb.NodeStatus) string {
	return byValue(nodes, (*vaultpb.NodeStatus).GetSeal)
}

func behindWarning(n *vaultpb.NodeStatus) string {
	return fmt.Sprintf("node %s is behind the leader, so the quorum cannot rely on it; stop no other voter, and if that lasts, "+
		"read the server logs of this node and the leader", n.GetId())
}
