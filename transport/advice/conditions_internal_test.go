package advice

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestEachWording changes one fact of a healthy status, and expects that condition alone.
func TestEachWording(t *testing.T) {
	type reply = *vaultpb.StatusReply
	now := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	in := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(d)) }
	const day = 24 * time.Hour
	healthy := func() reply {
		return &vaultpb.StatusReply{RosterVersion: 1, AdministratorsUntil: in(30 * day), KeysLeft: 9, NamesLeft: 9, Nodes: []*vaultpb.NodeStatus{
			{Id: "n1", InRoster: true, Standing: "serving", RestartedAt: in(-time.Hour),
				Backup: &vaultpb.BackupStatus{Every: durationpb.New(day), At: in(-2 * day)}},
			{Id: "n2", InRoster: true, Standing: "serving", Datacenter: "other"},
		}}
	}
	if got := Conditions(healthy(), now); len(got) != 0 {
		t.Fatalf("a status at every limit has %v", got)
	}
	far := func(s reply) {
		s.FeatureLevel = fsm.ServingLevel
		s.Nodes[0].Links = []*vaultpb.NodeLink{{To: "n2", RoundTrip: durationpb.New(80 * time.Millisecond), Steady: true, Distant: true}}
	}
	cases := map[string]struct {
		change func(reply)
		says   string
	}{
		"master-missing":             {func(s reply) { s.RosterVersion = 0 }, "no master key yet"},
		"node-sealed":                {func(s reply) { s.Nodes[1].Sealed = true }, "sealed: n2;"},
		"node-no-lease":              {func(s reply) { s.Nodes[0].Standing, s.Nodes[1].Standing = "no lease", "no lease" }, "no node uses"},
		"node-drained":               {func(s reply) { s.Nodes[1].Standing = "drained" }, "out of service: n2;"},
		"administrator-renewal-due":  {func(s reply) { s.AdministratorsUntil = in(30*day - time.Second) }, "expires on 2030-03-02"},
		"keys-running-out":           {func(s reply) { s.Keys = 36 }, "36 keys and room for 9"},
		"keys-held":                  {func(s reply) { s.HeldSince = in(0) }, "before 2030-01-31"},
		"restriction-unheard":        {func(s reply) { s.MayDecrypt = []*vaultpb.Grace{{Node: "n3"}} }, "n3 may decrypt"},
		"node-gone":                  {func(s reply) { s.Nodes[1].Error = "silent" }, "node n2: silent"},
		"disk-full":                  {func(s reply) { s.Nodes[1].DiskTrouble = "full" }, "node n2: full; free space"},
		"receiver-behind":            {func(s reply) { s.Nodes[1].SyslogTrouble = "late" }, "node n2: late"},
		"usage-log-cut":              {func(s reply) { s.Nodes[1].AnchorTrouble = "cut" }, "node n2: cut"},
		"usage-log-full":             {func(s reply) { s.Nodes[1].UsageTrouble = "full" }, "raise usage_log.max_mib"},
		"master-rotation-unfinished": {func(s reply) { s.Rotation = &vaultpb.Rotation{Step: "rewrap"} }, "are rewrapped"},
		"master-exposed":             {func(s reply) { s.MasterExposure = "copied" }, "copied; the only fix is a new master"},
		"drills-overdue":             {func(s reply) { s.DrillsOverdue = []*vaultpb.CustodianDrill{{Custodian: "eve"}} }, "custodian eve"},
		"restart-needs-custodians":   {func(s reply) { s.Nodes[1].RestartTrouble = "no file" }, "n2 would need custodians"},
		"node-restarted":             {func(s reply) { s.Nodes[0].RestartedAt = in(-59 * time.Minute) }, "n1 restarted at 11:01"},
		"datacenter-needed":          {func(s reply) { s.NeededDatacenters = []string{"other"} }, "datacenter other is lost"},
		"roster-outdated":            {func(s reply) { s.RosterGone = []string{"n3"} }, "still has n3"},
		"backup-failed":              {func(s reply) { s.Nodes[0].Backup.Error = "refused" }, "n1 failed: refused"},
		"backup-old":                 {func(s reply) { s.Nodes[0].Backup.At = in(-2*day - time.Second) }, "newer backup"},

		"level-too-low": {func(s reply) { s.FeatureLevel = 3 }, "conclave level raise 7"},
		"level-raisable": {func(s reply) {
			s.FeatureLevel = 7
			for _, n := range s.Nodes {
				n.Understands = 8
			}
		}, "supports feature level 8"},

		"consensus-trouble": {func(s reply) {
			s.Nodes[1].Behind, s.Nodes[1].Sealed, s.Nodes[1].Standing = true, true, "sealed"
		}, "node n2 is behind"},

		"hsm-failing": {func(s reply) { s.Nodes[1].Fitness = &vaultpb.NodeFitness{DeviceFails: true} }, "comes and goes: n2;"},
		"disk-slow": {func(s reply) {
			s.Nodes[1].Fitness = &vaultpb.NodeFitness{DiskSlow: true, DiskLatency: durationpb.New(time.Second / 5)}
		}, "n2 (now 200ms for an fsync)"},

		"state-damaged": {func(s reply) { s.Alerts = []*vaultpb.Alert{{Name: "state-damaged", Node: "n2"}} }, "in the memory of n2;"},
		"replicas-differ": {func(s reply) {
			s.ReplicaComparison = &vaultpb.ReplicaComparison{Groups: []*vaultpb.ReplicaGroup{{Nodes: []string{"n1"}}, {Nodes: []string{"n2"}}}}
		}, "[n1] and [n2]; the majority may be"},

		"network-timers-short":   {func(s reply) { far(s); s.Nodes[0].Network = "lan" }, "50 ms or more away: n1;"},
		"datacenter-mislabelled": {func(s reply) { far(s); s.Nodes[0].Datacenter = "other" }, "same datacenter label: other;"},
		"link-relayed":           {func(s reply) { far(s); s.Nodes[0].Links[0].Via = "n3" }, "n1 to n2 via n3;"},
	}
	for _, w := range wordings {
		c, found := cases[w.condition]
		if !found {
			t.Errorf("%s has no case", w.condition)
			continue
		}
		s := healthy()
		c.change(s)
		got := Conditions(s, now)
		says := func(line string) bool { return strings.Contains(line, c.says) }
		if len(got) != 1 || got[0].Name != w.condition || !slices.ContainsFunc(got[0].Lines, says) {
			t.Errorf("%s: %v", w.condition, got)
		}
	}
}

func TestEveryLevelThatARaiseReachesNamesItsProtections(t *testing.T) {
	for level := uint32(fsm.ServingLevel); level <= fsm.FeatureLevel; level++ {
		if protections[level] == "" {
			t.Errorf("the table of protections lacks level %d", level)
		}
	}
}
