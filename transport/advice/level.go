package advice

import (
	"fmt"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// RaisableTo returns the feature level that the cluster can be raised to now, or 0. A raise needs a leader, and every node must
// understand the level. A node that does not answer reports no level.
func RaisableTo(s *vaultpb.StatusReply) uint32 {
	if s.GetFeatureLevel() == 0 || s.GetLeaderless() != "" || len(s.GetNodes()) == 0 {
		return 0
	}
	next := s.GetFeatureLevel() + 1
	for _, n := range s.GetNodes() {
		if n.GetUnderstands() < next {
			return 0
		}
	}
	return next
}

// Notices say what an administrator may do next. They are kept apart from Warnings, which monitoring takes for a sign of trouble:
// a cluster that stays at its level to allow a rollback is healthy.
func Notices(s *vaultpb.StatusReply) []string {
	all := LevelNotices(s)
	if gaps := BoundaryGaps(s.GetNodes()); gaps != "" { // as a warning, a released default would set off existing monitors
		all = append(all, gaps+"; "+BoundaryRemedy)
	}
	return all
}

// LevelNotices are the notices about the feature level.
func LevelNotices(s *vaultpb.StatusReply) []string {
	next := RaisableTo(s)
	if s.GetWallets() > 0 && s.GetFeatureLevel() < fsm.WayOutLevel {
		step := "now, which ends the rollback: conclave level raise"
		if next == 0 { // the command would be refused
			step = "as soon as every node is upgraded and answers"
		}
		return []string{fmt.Sprintf("the cluster has wallets, and below feature level %d a compromised client can get round a limit or "+
			"block a cancellation; raise the level %s", fsm.WayOutLevel, step)}
	}
	if next == 0 {
		return nil
	}
	return []string{fmt.Sprintf("every node supports feature level %d, and the cluster is at level %d; when you no longer need to roll "+
		"back, turn on the new features with: conclave level raise", next, s.GetFeatureLevel())}
}
