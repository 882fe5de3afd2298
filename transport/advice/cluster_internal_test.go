package advice

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestBackupsInStatus: the newest of all nodes counts, and who makes none himself is told nothing.
func TestBackupsInStatus(t *testing.T) {
	now := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)
	node := func(id string, age time.Duration, failed string) *vaultpb.NodeStatus {
		b := &vaultpb.BackupStatus{Every: durationpb.New(24 * time.Hour), Error: failed, Verified: true}
		if age > 0 {
			b.At = timestamppb.New(now.Add(-age))
		}
		return &vaultpb.NodeStatus{Id: id, Backup: b}
	}
	for name, is := range map[string]struct {
		nodes []*vaultpb.NodeStatus
		want  string
	}{
		"none": {[]*vaultpb.NodeStatus{{Id: "n1"}}, ""},
		"fresh": {[]*vaultpb.NodeStatus{node("n1", 72*time.Hour, ""), {Id: "n2"}, node("n3", 3*time.Hour, "")},
			"the newest backup is 3 hours old, by node n3\n"},
		"old": {[]*vaultpb.NodeStatus{node("n1", 72*time.Hour, "")},
			"warning: there should be a newer backup; the log of node n1 says why there is none\nthe newest backup is 3 days old, by node n1\n"},
		"failed": {[]*vaultpb.NodeStatus{node("n1", time.Hour, "full")},
			"warning: the latest backup of node n1 failed: full\nthe newest backup is 60 minutes old, by node n1\n"},
		"unread": {[]*vaultpb.NodeStatus{{Id: "n1", Backup: &vaultpb.BackupStatus{At: timestamppb.New(now), Every: durationpb.New(time.Hour)}}},
			"the newest backup is 0 seconds old, by node n1, and was not read back: download and verify it periodically\n"},
		"first": {[]*vaultpb.NodeStatus{node("n1", 0, "")}, "warning: there is no backup yet; node n1 makes one as soon as it can\n"},
	} {
		var said strings.Builder
		for _, c := range Conditions(&vaultpb.StatusReply{Nodes: is.nodes}, now) {
			if strings.HasPrefix(c.Name, "backup-") {
				said.WriteString("warning: " + strings.Join(c.Lines, "\n") + "\n")
			}
		}
		if age := BackupAge(is.nodes, now); age != "" {
			said.WriteString(age + "\n")
		}
		if said.String() != is.want {
			t.Errorf("%s: %q, want %q", name, said.String(), is.want)
		}
	}
}

// TestASealedClusterIsAWarning: monitoring reads nothing else.
func TestASealedClusterIsAWarning(t *testing.T) {
	valid := timestamppb.New(time.Now().Add(1000 * time.Hour))
	status := func(rosters uint32, nodes ...*vaultpb.NodeStatus) *vaultpb.StatusReply {
		return &vaultpb.StatusReply{RosterVersion: rosters, Nodes: nodes, AdministratorsUntil: valid, Keys: 1, KeysLeft: 1000, NamesLeft: 1000}
	}
	open, sealed := &vaultpb.NodeStatus{Id: "n1", InRoster: true, Standing: "serving"}, &vaultpb.NodeStatus{Id: "n2", InRoster: true, Sealed: true}
	witness := &vaultpb.NodeStatus{Id: "w1", Sealed: true, Standing: "witness"}
	for name, c := range map[string]struct {
		status *vaultpb.StatusReply
		want   string
	}{
		"open":          {status(1, open, witness), ""},
		"one sealed":    {status(1, open, sealed, witness), "sealed: n2; "},
		"no master yet": {status(0, &vaultpb.NodeStatus{Id: "n1", Sealed: true}), "there is no master key yet"},
	} {
		got := Warnings(c.status, time.Now())
		if c.want == "" && len(got) != 0 || c.want != "" && (len(got) != 1 || !strings.HasPrefix(got[0], c.want)) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// TestNodesOutOfServiceAreAWarning: whoever forgot them loses the last node that serves with the next one that fails.
func TestNodesOutOfServiceAreAWarning(t *testing.T) {
	s := &vaultpb.StatusReply{RosterVersion: 1, Nodes: []*vaultpb.NodeStatus{{Id: "n1", Standing: "drained"}, {Id: "n2", Standing: "draining"}, {Id: "n3", Standing: "serving"}}}
	all := strings.Join(Warnings(s, time.Now()), "\n")
	if !strings.Contains(all, "taken out of service: n1, n2;") || strings.Contains(all, "no node uses keys") {
		t.Error(all)
	}
	s.Nodes[2].Standing = "no lease"
	if all := strings.Join(Warnings(s, time.Now()), "\n"); !strings.Contains(all, "no node uses keys now") {
		t.Error(all)
	}
}

func TestWarningsAboutTheMaster(t *testing.T) {
	s := &vaultpb.StatusReply{
		RosterVersion: 2, DrillsOverdue: []*vaultpb.CustodianDrill{{Custodian: "carol"}}, Rotation: &vaultpb.Rotation{Step: "rewrap", Versions: 10, VersionsLeft: 1},
		Nodes: []*vaultpb.NodeStatus{{Id: "n1", RotationTrouble: "key k is not rewrapped"}, {Id: "n2", Sealed: true, RestartTrouble: "it was drained"}},
	}
	all := strings.Join(Warnings(s, time.Now()), "\n")
	for _, want := range []string{"custodian carol last proved", "9 of 10 key versions",
		"node n1: key k is not rewrapped", "n2 has not unsealed itself: it was drained"} {
		if !strings.Contains(all, want) {
			t.Errorf("no %q in:\n%s", want, all)
		}
	}
}
