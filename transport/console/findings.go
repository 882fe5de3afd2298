package console

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const notice, toDo = "notice", "to do"

// finding is one row of the first page. A fact can arrive as an alert of each node, as a condition of the status, and as a list of keys
// or requests. The most specific of them is shown, with the alert's severity.
type finding struct {
	Severity string
	Lines    []string       // of a condition
	Alert    *vaultpb.Alert // nil if there are Lines
	nodes    []string       // that have raised it
}

// Where names the nodes that the alert is about; empty: the cluster.
func (f finding) Where() string {
	switch len(f.nodes) {
	case 0:
		return ""
	case 1:
		return "Node " + f.nodes[0]
	}
	return "Nodes " + strings.Join(f.nodes, ", ")
}

// conditionOf has the alerts whose condition has another name.
var conditionOf = map[string]string{"administrator-ending": "administrator-renewal-due"}

// gather fills in the findings. It comes last, because it leaves out what the rest of the view says.
func (c *clusterView) gather(notices []*vaultpb.Alert, now time.Time) {
	alerts := slices.Concat(c.GetAlerts(), notices)
	conditions := advice.Conditions(c.StatusReply, now)
	raised := func(name string) int {
		return slices.IndexFunc(alerts, func(a *vaultpb.Alert) bool { return cmp.Or(conditionOf[a.GetName()], a.GetName()) == name })
	}
	if raised("keys-held") >= 0 { // only the alert knows of held limits and wallets
		conditions = slices.DeleteFunc(conditions, func(one advice.Condition) bool { return one.Name == "keys-held" })
	}
	holds := func(name string) bool {
		return slices.ContainsFunc(conditions, func(one advice.Condition) bool { return one.Name == name })
	}
	for _, one := range conditions {
		f := finding{Severity: toDo, Lines: folded(one.Lines)}
		if i := raised(one.Name); i >= 0 {
			f.Severity = alerts[i].GetSeverity()
		}
		if !c.tells(one.Name) {
			c.Findings = append(c.Findings, f)
		}
	}
	for _, a := range alerts {
		switch name := a.GetName(); {
		case name == "no-node-serves":
			if c.GetLeaderless() == "" && !holds("node-sealed") && !holds("master-missing") {
				c.Outage = a.GetWhat()
			}
		case !c.tells(name) && !holds(cmp.Or(conditionOf[name], name)):
			c.addAlert(a)
		}
	}
	for _, line := range advice.Notices(c.StatusReply) {
		c.Findings = append(c.Findings, finding{Severity: notice, Lines: []string{line}})
	}
	c.NoBackup = c.Backup == "" && (raised("backup-never") >= 0 || holds("backup-old"))
}

var nodeNamed = regexp.MustCompile(`\bnode ([\w.-]+)`)

// folded says once what a condition says alike of each of its nodes.
func folded(lines []string) []string {
	var others []string
	for _, line := range lines[1:] {
		first, this := nodeNamed.FindStringSubmatch(lines[0]), nodeNamed.FindStringSubmatch(line)
		if first == nil || this == nil || strings.ReplaceAll(line, this[0], first[0]) != lines[0] {
			return lines
		}
		others = append(others, this[1])
	}
	if len(others) == 0 {
		return lines
	}
	return []string{lines[0], "the same holds for " + strings.Join(others, ", ")}
}

// addAlert joins an alert to the same one of other nodes.
func (c *clusterView) addAlert(a *vaultpb.Alert) {
	i := slices.IndexFunc(c.Findings, func(f finding) bool {
		return a.GetEvent() == nil && f.Alert.GetName() == a.GetName() && f.Alert.GetWhat() == a.GetWhat()
	})
	if i < 0 {
		i, c.Findings = len(c.Findings), append(c.Findings, finding{Severity: a.GetSeverity(), Alert: a})
	}
	if a.GetNode() != "" {
		c.Findings[i].nodes = append(c.Findings[i].nodes, a.GetNode())
	}
}

// tells reports whether another part of the page says all that a condition or an alert does.
func (c *clusterView) tells(name string) bool {
	lists := func(state fsm.KeyState) bool {
		return c.SeesAllKeys && slices.ContainsFunc(c.Flagged, func(g keyGroup) bool { return g.State == state.String() })
	}
	switch name {
	case "approvals-waiting": // anyone who gets this alert may see all requests
		return c.Missing == ""
	case "key-compromised":
		return lists(fsm.StateCompromised)
	case "destruction-coming":
		return lists(fsm.StateDestroyScheduled)
	case "node-no-lease":
		return c.Serving == 0
	case "node-alone":
		return c.GetLeaderless() != ""
	case "node-gone": // the condition also has the errors of nodes that answer
		answersWithError := func(n *vaultpb.NodeStatus) bool { return n.GetError() != "" && n.GetRole() != "unreachable" }
		return c.GetLeaderless() != "" && !slices.ContainsFunc(c.GetNodes(), answersWithError)
	}
	return false
}
