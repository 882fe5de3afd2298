package advice

import (
	"cmp"
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// protections says, for each feature level that a raise can reach, what a cluster below it lacks.
var protections = map[uint32]string{
	7: "key destroy can erase a version that callers use or ask for, unless its class has protect_in_use",
}

// understoodLevel returns the highest feature level that every node supports, or 0 if no raise is possible now. A raise needs a leader,
// and a node that does not answer reports no level.
func understoodLevel(s *vaultpb.StatusReply) uint32 {
	if s.GetLeaderless() != "" || len(s.GetNodes()) == 0 {
		return 0
	}
	understood := s.GetNodes()[0].GetUnderstands()
	for _, n := range s.GetNodes() {
		understood = min(understood, n.GetUnderstands())
	}
	return understood
}

// RaisableTo returns the feature level that the cluster can be raised to now, or 0.
func RaisableTo(s *vaultpb.StatusReply) uint32 {
	next := max(s.GetFeatureLevel()+1, fsm.ServingLevel)
	if s.GetFeatureLevel() == 0 || understoodLevel(s) < next {
		return 0
	}
	return next
}

// ServesNoApplication reports whether the cluster is below fsm.ServingLevel.
func ServesNoApplication(s *vaultpb.StatusReply) bool {
	return holds(alert.LevelTooLow, alert.Facts{Summary: alert.Summary{FeatureLevel: s.GetFeatureLevel()}})
}

func raiseToServe() string { return suggest.Command("conclave level raise %d", fsm.ServingLevel) }

func levelTooLow(s *vaultpb.StatusReply) []string {
	first := ""
	if RaisableTo(s) == 0 { // the command would be refused
		first = "upgrade, start or remove every node that does not support that level or does not answer, and then "
	}
	return []string{fmt.Sprintf("the cluster is at feature level %d, and this release serves no application below level %d, where %s; "+
		"%srun: %s", s.GetFeatureLevel(), fsm.ServingLevel, protections[fsm.ServingLevel], first, raiseToServe())}
}

func levelRaisable(s *vaultpb.StatusReply) []string {
	next := RaisableTo(s)
	lacks := cmp.Or(protections[next], "the cluster lacks the protections that the nodes' changelog lists") // the nodes are newer
	return []string{fmt.Sprintf("every node supports feature level %d, and until the cluster is raised to it, %s; when you no longer "+
		"need to roll back, run: conclave level raise", next, lacks)}
}

// upgradeRoutes explains how a cluster below fsm.ServingLevel gets to this release. scripts/package/preinst says the same.
func upgradeRoutes(s *vaultpb.StatusReply) string {
	if RaisableTo(s) != 0 { // only the raise is left
		return levelTooLow(s)[0]
	}
	return fmt.Sprintf("the cluster is at feature level %d, and this release serves no application below level %d. "+
		"From 0.7 or later, there is no outage if you first bring every node to 1.0.0-rc.2, and raise the level to %[2]d there. "+
		"Otherwise, save a backup, stop all nodes with the custodians present, upgrade and unseal them, and then run: %s",
		s.GetFeatureLevel(), fsm.ServingLevel, raiseToServe())
}

// Notices say what an administrator may do next. They are kept apart from Warnings, which monitoring takes for a sign of trouble.
func Notices(s *vaultpb.StatusReply) (all []string) {
	if gaps := BoundaryGaps(s.GetNodes()); gaps != "" {
		all = append(all, gaps+"; "+BoundaryRemedy)
	}
	return all
}
