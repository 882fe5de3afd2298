package advice

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

// wording describes a row of alert.Rules with the names that an alert must not have. The row's predicate decides whether it is shown.
// It has either cluster, which is evaluated once, or node, which is evaluated for each node.
type wording struct {
	condition string
	cluster   func(*vaultpb.StatusReply) []string
	node      func(*vaultpb.NodeStatus) string
}

func always(text string) func(*vaultpb.StatusReply) []string {
	return func(*vaultpb.StatusReply) []string { return []string{text} }
}

// trouble words what a node has described itself.
func trouble(text func(*vaultpb.NodeStatus) string, remedy string) func(*vaultpb.NodeStatus) string {
	return func(n *vaultpb.NodeStatus) string { return "node " + n.GetId() + ": " + quote.Line(text(n)) + remedy }
}

// Some of these are notices in alert.Rules. They stay among the warnings of the status, because programs read them there.
var wordings = slices.Concat([]wording{
	{condition: "master-missing",
		cluster: always("there is no master key yet, so no key can be created or used; custodians generate it with: " +
			"conclave ceremony host NAME… --threshold K, or: conclave ceremony generate")},
	{condition: alert.LevelTooLow, cluster: levelTooLow},
	{condition: alert.LevelRaisable, cluster: levelRaisable},
	{condition: "node-sealed", cluster: func(s *vaultpb.StatusReply) []string {
		return []string{"sealed: " + strings.Join(sealedNodes(s), ", ") +
			"; no key can be used there until custodians run: conclave unseal"}
	}},
	{condition: "node-no-lease", cluster: always("no node uses keys now")},
	{condition: "node-drained", cluster: func(s *vaultpb.StatusReply) []string {
		return []string{"taken out of service: " + strings.Join(drainedNodes(s), ", ") +
			"; no key is used there until you run: conclave node undrain NODE"}
	}},
	{condition: "administrator-renewal-due", cluster: lastAdministrator},
	{condition: "keys-running-out", cluster: roomLeft},
	{condition: "keys-held", cluster: func(s *vaultpb.StatusReply) []string {
		return []string{fmt.Sprintf("keys from before %s are held, because the cluster began epoch %d without its latest entries; "+
			"release those that were not revoked: conclave key release", plain.Stamp(s.GetHeldSince().AsTime()), s.GetEpoch())}
	}},
	{condition: "restriction-unheard", cluster: func(s *vaultpb.StatusReply) (all []string) {
		for _, g := range s.GetMayDecrypt() {
			all = append(all, fmt.Sprintf("%s, despite restrictions that it has not received (%d); they take effect when it reconnects, or "+
				"at that time; see: conclave help classes", MayDecrypt(g), g.GetRestrictions()))
		}
		return all
	}},
	{condition: alert.NodeGone, node: trouble((*vaultpb.NodeStatus).GetError, "")},
	{condition: "disk-full", node: trouble((*vaultpb.NodeStatus).GetDiskTrouble, "; free space or enlarge the disk")},
	{condition: "receiver-behind", node: trouble((*vaultpb.NodeStatus).GetSyslogTrouble, "; see: conclave help siem")},
	{condition: "usage-log-cut", node: trouble((*vaultpb.NodeStatus).GetAnchorTrouble, "; see: conclave help audit")},
	{condition: "usage-log-full", node: trouble(usageTrouble, "")},
	{condition: "master-rotation-unfinished", cluster: RotationWarnings},
	{condition: "master-exposed", cluster: exposure},
	{condition: "drills-overdue", cluster: drillsOverdue},
	{condition: "restart-needs-custodians", node: restartTrouble},
	{condition: "node-restarted", node: func(n *vaultpb.NodeStatus) string {
		return fmt.Sprintf("node %s restarted at %s and was unsealed by another; if nobody restarted it: conclave help machine-stolen",
			n.GetId(), n.GetRestartedAt().AsTime().Format("15:04 MST"))
	}},
	{condition: alert.DatacenterNeeded, cluster: DatacenterRisks},
	{condition: "roster-outdated", cluster: rosterRemarks},
	{condition: "backup-failed", node: func(n *vaultpb.NodeStatus) string {
		return fmt.Sprintf("the latest backup of node %s failed: %s", n.GetId(), n.GetBackup().GetError())
	}},
	{condition: "backup-old", cluster: oldBackup},
}, replicaWordings, fitnessWordings, networkWordings)

// Condition is a row of alert.Rules that holds, and what the status says about it.
type Condition struct {
	Name  string
	Lines []string
	// Nodes has the node of each line. It is empty for a condition of the whole cluster.
	Nodes []string
	// Alike reports whether the lines differ only in their nodes.
	Alike bool
}

// Conditions evaluates the rows of alert.Rules whose facts the status has. Unlike a node it does not wait for a condition to last.
func Conditions(s *vaultpb.StatusReply, now time.Time) (all []Condition) {
	cluster := clusterFacts(s, now)
	for _, w := range wordings {
		c := Condition{Name: w.condition}
		if w.cluster != nil && holds(w.condition, cluster) {
			c.Lines = w.cluster(s)
		}
		variants := map[string]bool{}
		for _, n := range s.GetNodes() {
			if w.node != nil && holds(w.condition, nodeFacts(n, now)) {
				c.Lines, c.Nodes = append(c.Lines, w.node(n)), append(c.Nodes, n.GetId())
				unnamed := proto.CloneOf(n)
				unnamed.Id = ""
				variants[w.node(unnamed)] = true
			}
		}
		if c.Alike = len(variants) == 1; len(c.Lines) > 0 {
			all = append(all, c)
		}
	}
	return all
}

// Warnings is what somebody should do something about, each with what to do; for people, and for monitoring.
func Warnings(s *vaultpb.StatusReply, now time.Time) []string {
	all := []string{}
	for _, c := range Conditions(s, now) {
		all = append(all, c.Lines...)
	}
	return all
}

func lastAdministrator(s *vaultpb.StatusReply) []string {
	if s.GetAdministratorsUntil() == nil {
		return []string{"no administrator's certificate is valid; custodians appoint an administrator with: conclave ceremony appoint"}
	}
	return []string{fmt.Sprintf("the last administrator's certificate expires on %s; its holder can renew it with: conclave client-cert renew",
		plain.Stamp(s.GetAdministratorsUntil().AsTime()))}
}

func roomLeft(s *vaultpb.StatusReply) (all []string) {
	room := summaryOf(s)
	if alert.Scarce(room.Keys, room.KeysLeft) {
		all = append(all, fmt.Sprintf("the cluster has %d keys and room for %d more; "+
			"destroy those that nobody needs any more: conclave key destroy", room.Keys, room.KeysLeft))
	}
	if alert.Scarce(room.Names, room.NamesLeft) {
		all = append(all, fmt.Sprintf("%d names are permanently taken by existing and destroyed keys, and %d are left; "+
			"plan another cluster for further keys", room.Names, room.NamesLeft))
	}
	return all
}

func usageTrouble(n *vaultpb.NodeStatus) string {
	const archive = "; set up or repair its archive (conclave help archive), or "
	if n.GetDiskTrouble() != "" { // a larger log would be no help
		return n.GetUsageTrouble() + archive + "free other space"
	}
	return n.GetUsageTrouble() + archive + "raise usage_log.max_mib"
}

func exposure(s *vaultpb.StatusReply) []string {
	remedy := "the only fix is a new master key: conclave ceremony rotate-master"
	if rotating(s) {
		remedy = "finish the rotation of the master key, and then check again"
	}
	return []string{quote.Line(s.GetMasterExposure()) + "; " + remedy}
}

func drillsOverdue(s *vaultpb.StatusReply) (all []string) {
	for _, d := range s.GetDrillsOverdue() {
		all = append(all, fmt.Sprintf("custodian %s last proved possession of their share on %s; they should run: "+
			"conclave ceremony drill --identity FILE",
			d.GetCustodian(), plain.Stamp(d.GetAt().AsTime())))
	}
	return all
}

func restartTrouble(n *vaultpb.NodeStatus) string {
	why := quote.Line(n.GetRestartTrouble())
	if n.GetSealed() {
		return fmt.Sprintf("node %s has not unsealed itself: %s", n.GetId(), why)
	}
	return fmt.Sprintf("node %s would need custodians after a restart: %s; to fix this, unseal now: conclave unseal",
		n.GetId(), why)
}

func rosterRemarks(s *vaultpb.StatusReply) []string {
	return RosterRemarks(s.GetNodes(), s.GetRosterGone(), s.GetRosterVersion() > 0)
}

func oldBackup(s *vaultpb.StatusReply) []string {
	newest := newestBackup(s.GetNodes())
	if newest.GetBackup().GetAt() == nil {
		return []string{fmt.Sprintf("there is no backup yet; node %s makes one as soon as it can", newest.GetId())}
	}
	return []string{"there should be a newer backup; the log of node " + newest.GetId() + " says why there is none"}
}
