package advice

import (
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

var replicaWordings = []wording{
	{condition: alert.StateDamaged, cluster: func(s *vaultpb.StatusReply) []string {
		return []string{fmt.Sprintf("a record is damaged in the memory of %s; no backup is saved there, and erasures wait, "+
			"until a restart: conclave help state-damaged", quote.Line(strings.Join(damagedNodes(s), ", ")))}
	}},
	{condition: alert.ReplicasDiffer, cluster: func(s *vaultpb.StatusReply) []string {
		return []string{ReplicasDiffer(s) + "; the majority may be the damaged group: conclave help replicas-differ"}
	}},
}

// ReplicasDiffer names the groups of nodes whose records differ, or returns "" if none are known to.
func ReplicasDiffer(s *vaultpb.StatusReply) string {
	return quote.Line(alert.Describe(alert.ReplicasDiffer, alert.Facts{Summary: alert.Summary{ReplicaGroups: replicaGroups(s)}}))
}

func replicaGroups(s *vaultpb.StatusReply) (groups [][]fsm.NodeID) {
	for _, g := range s.GetReplicaComparison().GetGroups() {
		var nodes []fsm.NodeID
		for _, node := range g.GetNodes() {
			nodes = append(nodes, fsm.NodeID(node))
		}
		groups = append(groups, nodes)
	}
	return groups
}

func damagedNodes(s *vaultpb.StatusReply) (nodes []string) {
	for _, a := range s.GetAlerts() {
		if a.GetName() == alert.StateDamaged {
			nodes = append(nodes, a.GetNode())
		}
	}
	return nodes
}
