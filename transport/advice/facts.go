package advice

import (
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

func holds(condition string, f alert.Facts) bool { return alert.Describe(condition, f) != "" }

// timeOf returns the zero time for an absent timestamp.
func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

func summaryOf(s *vaultpb.StatusReply) alert.Summary {
	datacenters := map[string]bool{}
	for _, n := range s.GetNodes() {
		datacenters[n.GetDatacenter()] = true
	}
	return alert.Summary{
		NoMaster: s.GetRosterVersion() == 0, Exposed: s.GetMasterExposure() != "", Rotating: rotating(s), Held: s.GetHeldSince() != nil,
		RosterDiffers: len(rosterRemarks(s)) > 0, AdministratorsUntil: timeOf(s.GetAdministratorsUntil()),
		Keys: s.GetKeys(), KeysLeft: s.GetKeysLeft(), Names: s.GetKeys() + s.GetDestroyedKeys(), NamesLeft: s.GetNamesLeft(),
		DrillsOverdue: len(s.GetDrillsOverdue()), Drained: drainedNodes(s),
		Datacenters: len(datacenters), NeedsOne: len(s.GetNeededDatacenters()) > 0 || s.GetUnsealedDatacenter() != "",
		Network: viewsOf(s), Labels: labelsOf(s), FeatureLevel: s.GetFeatureLevel(), ReplicaGroups: replicaGroups(s),
		Understood: understoodLevel(s),
	}
}

// clusterFacts treats the cluster as one node: it is sealed if any node is, lacks a lease if all do, and has the newest backup of all.
func clusterFacts(s *vaultpb.StatusReply, now time.Time) alert.Facts {
	f := alert.Facts{Now: fsm.TimeOf(now), Summary: summaryOf(s), MayDecrypt: len(s.GetMayDecrypt())}
	f.Sealed = !f.NoMaster && len(sealedNodes(s)) > 0
	f.NoLease = !f.NoMaster && !f.Sealed && len(standing(s, "serving")) == 0
	backup := newestBackup(s.GetNodes()).GetBackup()
	f.RecordDamaged = len(damagedNodes(s)) > 0
	f.BackupEvery, f.BackupAt = backup.GetEvery().AsDuration(), timeOf(backup.GetAt())
	return f
}

func nodeFacts(n *vaultpb.NodeStatus, now time.Time) alert.Facts {
	f := alert.Facts{
		Now: fsm.TimeOf(now), Disk: n.GetDiskTrouble(), UsageLog: n.GetUsageTrouble(), Anchor: n.GetAnchorTrouble(),
		NoRestart: n.GetRestartTrouble() != "", BackupFailed: n.GetBackup().GetError() != "", ConsensusTrouble: n.GetBehind(),
	}
	if n.GetError() != "" {
		f.Gone = []string{n.GetId()}
	}
	if n.GetSyslogTrouble() != "" {
		f.Receivers = 1 // at least
	}
	if at := n.GetRestartedAt(); at != nil {
		f.Restarted = map[string]time.Time{n.GetId(): at.AsTime()}
	}
	return f
}

func rotating(s *vaultpb.StatusReply) bool {
	return s.GetRotation() != nil && s.GetRotation().GetStep() != string(fsm.StepDone)
}

func drainedNodes(s *vaultpb.StatusReply) []string {
	return append(standing(s, "drained"), standing(s, "draining")...)
}
