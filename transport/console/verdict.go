package console

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const critical = "critical"

// verdict answers "is all well?" in a sentence.
type verdict struct{ Tone, Text string }

// Verdict is green only for a viewer who would see an event about any key.
func (c clusterView) Verdict() verdict {
	switch {
	case c.GetLeaderless() != "" && c.Serving == 0:
		return verdict{"bad", "There is no leader, and no node uses keys."}
	case c.GetLeaderless() != "":
		return verdict{"bad", "There is no leader, so the cluster accepts no changes."}
	case advice.ServesNoApplication(c.StatusReply):
		return verdict{"bad", "The cluster serves no application until its feature level is raised."}
	case c.Serving == 0 || c.Outage != "":
		return verdict{"bad", "No node uses keys now: nothing is signed, decrypted or rotated."}
	case c.Critical() > 0:
		return verdict{"bad", "The cluster is serving, but it has " + plain.Count(c.Critical(), "critical alert") + "."}
	case len(c.Lockdowns) > 0:
		return verdict{"bad", "The cluster is serving, but a lockdown suspends some keys."}
	case slices.ContainsFunc(c.GetNodes(), unhealthy):
		return verdict{"warn", "The cluster is serving, but not every node is healthy."}
	case !c.Calm():
		return verdict{"warn", "The cluster is serving, and some things need attention."}
	case !c.SeesAllEvents:
		return verdict{"plain", "The cluster is serving. There may be alerts that you may not see."}
	}
	return verdict{"good", "All is well."}
}

func unhealthy(n *vaultpb.NodeStatus) bool {
	return tone(n.GetStanding()) == "bad" || tone(n.GetStanding()) == "warn" || advice.Unfit(n) != ""
}

// Calm reports whether nothing needs the visitor.
func (c clusterView) Calm() bool {
	items := c.Alerting() + c.Inbox.Count() + len(c.Ceremonies) + len(c.Flagged) + len(c.Lockdowns)
	return items == 0 && c.Serving > 0 && c.Missing+c.KeysMissing == ""
}

// Alerting counts the findings that are more than notices.
func (c clusterView) Alerting() int {
	return len(slices.DeleteFunc(slices.Clone(c.Findings), func(f finding) bool { return f.Severity == notice }))
}

// Critical counts the findings of that severity.
func (c clusterView) Critical() int {
	return len(slices.DeleteFunc(slices.Clone(c.Findings), func(f finding) bool { return f.Severity != critical }))
}

// Unfit says which of the node's parts is failing; "" if none is.
func (n nodeView) Unfit() string { return advice.Unfit(n.NodeStatus) }

// conditionTitles stand for the conditions of a status, whose own lines have addresses, errors and commands.
var conditionTitles = map[string]string{
	"master-missing": "There is no master key yet", "master-exposed": "The master key may be exposed",
	"master-rotation-unfinished": "The rotation of the master key is unfinished",
	"administrator-renewal-due":  "The administrators' certificates need renewal",
	"restart-needs-custodians":   "Custodians are needed after a restart",

	"level-too-low": "The feature level must be raised", "level-raisable": "The feature level can be raised",

	"node-sealed": "Sealed nodes wait for custodians", "node-drained": "Nodes are out of service",
	"node-gone": "A node does not answer properly", "node-restarted": "A node has restarted",
	"keys-running-out": "The catalog is nearly full", "keys-held": "Keys are held since a recovery",
	"restriction-unheard": "A node has not received a restriction", "disk-full": "A disk is filling up",
	"receiver-behind": "A log receiver is behind", "usage-log-cut": "A usage log has lost records",
	"usage-log-full": "A usage log is running out of room", "drills-overdue": "Custodians' drills are overdue",
	"roster-outdated": "The roster of nodes is out of date", "backup-failed": "The latest backup failed",
	"backup-old": "A backup is overdue", "hsm-failing": "An HSM is failing", "disk-slow": "A disk is slow",
	"consensus-trouble": "A node is behind the leader",
}

// titleOf returns the one line that stands for a condition; "" if its own first line does.
func titleOf(c advice.Condition) string {
	title := conditionTitles[c.Name]
	if title != "" && len(c.Nodes) > 0 {
		title += ": " + strings.Join(c.Nodes, ", ")
	}
	return title
}
