package console

import (
	"cmp"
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
	Name     string         // of the condition
	Title    string         // stands for the lines; empty: the first line does
	Lines    []string       // what is wrong; empty for an event
	Alert    *vaultpb.Alert // the first alert of the condition; nil if the lines come from the status
	Event    *event         // nil unless the alert is about misuse
}

// conditionOf has the alerts whose condition has another name.
var conditionOf = map[string]string{"administrator-ending": "administrator-renewal-due"}

// gather fills in the findings. It comes last, because it leaves out what the rest of the view says.
func (c *clusterView) gather(now time.Time) {
	alerts := slices.Concat(c.GetAlerts(), c.GetNotices())
	conditions := advice.Conditions(c.StatusReply, now)
	raised := func(name string) int {
		return slices.IndexFunc(alerts, func(a *vaultpb.Alert) bool { return cmp.Or(conditionOf[a.GetName()], a.GetName()) == name })
	}
	if raised("keys-held") >= 0 { // only the alert knows of held limits and wallets
		conditions = slices.DeleteFunc(conditions, func(one advice.Condition) bool { return one.Name == "keys-held" })
	}
	holds := func(name, node string) bool {
		return slices.ContainsFunc(conditions, func(one advice.Condition) bool {
			return one.Name == name && (node == "" || len(one.Nodes) == 0 || slices.Contains(one.Nodes, node))
		})
	}
	for _, one := range conditions {
		f := finding{Severity: toDo, Name: one.Name, Title: titleOf(one), Lines: one.Lines}
		if one.Alike && len(one.Nodes) > 1 {
			f.Lines = []string{one.Lines[0], "the same holds for " + strings.Join(one.Nodes[1:], ", ")}
		}
		if i := raised(one.Name); i >= 0 {
			f.Severity = alerts[i].GetSeverity()
		}
		if !c.tells(one.Name) {
			c.Findings = append(c.Findings, f)
		}
	}
	left := map[string][]*vaultpb.Alert{} // by condition
	for _, a := range alerts {
		switch name := a.GetName(); {
		case name == "no-node-serves":
			if c.GetLeaderless() == "" && !holds("node-sealed", "") && !holds("master-missing", "") {
				c.Outage = a.GetWhat()
			}
		case a.GetEvent() != nil:
			c.Findings = append(c.Findings, finding{Severity: a.GetSeverity(), Alert: a, Event: eventOf(a)})
		case !c.tells(name) && !holds(cmp.Or(conditionOf[name], name), a.GetNode()):
			if left[name] = append(left[name], a); len(left[name]) == 1 {
				c.Findings = append(c.Findings, finding{Severity: a.GetSeverity(), Name: name, Alert: a})
			}
		}
	}
	for i, f := range c.Findings {
		c.Findings[i].Lines = slices.Concat(f.Lines, alertLines(left[f.Alert.GetName()]))
	}
	for i, line := range advice.Notices(c.StatusReply) {
		c.Findings = append(c.Findings, finding{Severity: notice, Name: notice + text(i), Lines: []string{line}})
	}
	c.NoBackup = c.Backup == "" && (raised("backup-never") >= 0 || holds("backup-old", ""))
}

// alertLines lists what the nodes report about one condition, without repeating a report.
func alertLines(alerts []*vaultpb.Alert) (lines []string) {
	nodes := map[string][]string{}
	for _, a := range alerts {
		if nodes[a.GetWhat()] == nil {
			lines = append(lines, a.GetWhat())
		}
		nodes[a.GetWhat()] = append(nodes[a.GetWhat()], a.GetNode())
	}
	for i, line := range lines {
		if on := nodes[line]; len(on) > 1 {
			lines[i] = "nodes " + strings.Join(on, ", ") + ": " + line
		} else if on[0] != "" {
			lines[i] = "node " + on[0] + ": " + line
		}
	}
	return lines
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
