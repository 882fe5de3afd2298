package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// requirement is one thing that a production cluster needs. Scripts pass its name to --accept, so the name never changes.
type requirement struct {
	name  string
	check func(deployment) finding
	next  string
}

const restartNode = ", then: conclave node can-restart NODE, and on its machine: sudo systemctl restart conclave"

// requirements are in the order in which to meet them. The machines come before the master key that they protect. Approvals come
// after the other changes, each of which they would delay.
var requirements = []requirement{
	{"nodes", deployment.nodes, "start or admit the nodes that conclave status names, or add one: conclave node token NAME"},
	{"datacenters", deployment.datacenters, "spread the voters over three sites, and set datacenter on each node" + restartNode},
	{"data-directory", deployment.dataDirectory, "keep data_dir on a local disk, with mode 0700, in a directory that others cannot write; " +
		"for details, on the node: conclave doctor --config FILE"},
	{"key-protection", deployment.keyProtection, "give all nodes a hardware HSM (conclave help devices), or on each " +
		"set hsm.soft.sealed_by, restart it, and run: conclave hsm seal --config FILE"},
	{"seal-mode", deployment.sealMode, "set seal on those nodes (conclave help device-boundary)" + restartNode},
	{"pin", deployment.pin, "move the PIN to another volume, set hsm.pin.file, restart the node, and run: " +
		"conclave hsm change-pin --config FILE"},
	{"memory", deployment.memory, "run swapoff -a, and allow locked memory; for details, on the node: conclave doctor --config FILE"},
	{"clock", deployment.clock, "use a steady clock source, and reboot a machine that has slept; for details, on the node: " +
		"conclave doctor --config FILE"},
	{"archive", deployment.archive, "set archive.directory to another disk or machine (conclave help archive)" + restartNode},
	{"receivers", deployment.receivers, "add or repair a receiver (conclave help alerts)" + restartNode},
	{"master-key", deployment.masterKey, "conclave ceremony host alice bob carol --threshold 2"},
	{"custodians", deployment.custodians, "choose a threshold of at least 2, and more custodians than that: " +
		"conclave ceremony change-custodians --reason TEXT --add CARD --threshold 2 --identity FILE"},
	{"backups", deployment.backups, "set backup.directory to another disk or machine (conclave help backup)" + restartNode},
	{"administrators", deployment.administrators, "conclave client-cert issue --role administrator --name NAME"},
	{"renewal", deployment.renewal, "each holder runs this daily (conclave help renewal): conclave client-cert renew --if-within 45d"},
	{"classes", deployment.classes, "create a class with periods (conclave help production), or one without dates for signing keys " +
		"whose public key or address is pinned (conclave help pinned-keys), then: conclave key set-class KEY CLASS"},
	{"approvals", deployment.approvals, "for each operation: conclave request require OPERATION 2"},
	{replicasName, deployment.replicas, replicasAdvice},
	{"alerts", deployment.alerts, "conclave alerts, and: conclave status"},
}

// minVoters is the smallest cluster that survives the loss of a node, or of a datacenter.
const minVoters = 3

func (d deployment) nodes() finding {
	if d.status.GetDev() {
		return missing("this is a development cluster").withNext("set up a new cluster: conclave help production")
	}
	voters := 0
	for _, n := range d.status.GetNodes() {
		if unreachable(n) {
			return missing("node %s does not answer", n.GetId())
		}
		if n.GetVoter() {
			voters++
		}
	}
	if voters < minVoters {
		return missing("the cluster has %d of the %d voters that it needs to survive the loss of one", voters, minVoters)
	}
	if r := versions(d.status); r.Status == Warn {
		return missing("the releases differ: %s", r.Found).withNext("finish the upgrade: conclave help upgrade")
	}
	return met("%d voters answer", voters)
}

func (d deployment) datacenters() finding {
	found, count := describe(d.status.GetNodes(), (*vaultpb.NodeStatus).GetDatacenter)
	if count < minVoters || len(d.status.GetNeededDatacenters()) > 0 || d.status.GetUnsealedDatacenter() != "" {
		return missing("the loss of one datacenter can stop the cluster (%s)", found)
	}
	return met("%s", found)
}

func (d deployment) dataDirectory() finding {
	return onEvery(d.status.GetNodes(), "every node's is private, and on a local file system", dataStorageName)
}

func (d deployment) keyProtection() finding {
	has := func(level protection.Level) bool {
		return slices.ContainsFunc(d.holders(), func(n *vaultpb.NodeStatus) bool { return protection.Of(n.GetHsm()) == level })
	}
	weakest := weakestNode(d.holders())
	switch {
	case has(protection.PINOnly):
		return missing("a copy of a keystore opens on any machine with its PIN (%s)", weakest.Found)
	case len(d.emulated) > 0:
		return missing("the PKCS #11 token of %s does not count as hardware", strings.Join(d.emulated, ", "))
	case weakest.Status == Warn:
		return missing("the weakest node exposes all keys (%s)", weakest.Found)
	case has(""):
		return unseen("not every node reports its HSM")
	}
	return met("%s", weakest.Found)
}

func (d deployment) sealMode() finding {
	modes := sealModes(d.holders())
	if modes.Status == Warn {
		return missing("%s", modes.Found).withNext(modes.Advice)
	}
	for _, n := range d.holders() {
		if n.GetSeal() == "" {
			return unseen("node %s does not report its seal mode", n.GetId())
		}
	}
	if gaps := advice.BoundaryGaps(d.holders()); gaps != "" {
		return missing("%s", gaps)
	}
	return met("%s", modes.Found)
}

func (d deployment) pin() finding {
	return onEvery(d.holders(), "no single disk is enough to open a token", "PIN", pinStorageName)
}

func (d deployment) memory() finding {
	return onEvery(d.holders(), "keys stay out of swap", "memory lock", "swap")
}

func (d deployment) clock() finding {
	return onEvery(d.status.GetNodes(), "every clock source is steady, and no machine has slept", "clock source", "suspend")
}

func (d deployment) archive() finding {
	trouble := func(n *vaultpb.NodeStatus) string { return cmp.Or(n.GetUsageTrouble(), n.GetAnchorTrouble()) }
	if found, count := describe(d.holders(), trouble); count > 0 {
		return missing("%s", found).withNext("conclave status")
	}
	if f := onEvery(d.holders(), "", "archive"); f.open() {
		return f
	}
	return onEvery(d.holders(), "every node archives its logs off its data disk, or with a command", archiveStorageName)
}

func (d deployment) receivers() finding {
	if found, count := describe(d.holders(), (*vaultpb.NodeStatus).GetSyslogTrouble); count > 0 {
		return missing("%s", found)
	}
	return onEvery(d.holders(), "every node has a receiver for its alerts", "receivers")
}

func (d deployment) masterKey() finding {
	switch {
	case d.status.GetMasterGeneration() == 0:
		return missing("it has not been generated")
	case slices.ContainsFunc(d.holders(), advice.Sealed):
		return missing("a node is sealed").withNext("conclave unseal --identity FILE")
	case !d.status.GetMasterPostQuantum():
		return missing("%s", masterKey(d.status).Found).withNext("conclave ceremony rotate-master --reason TEXT --identity FILE")
	}
	return met("post-quantum")
}

func (d deployment) custodians() finding {
	threshold := int(d.roster.GetThreshold())
	count := len(d.roster.GetCustodians())
	switch {
	case count == 0:
		return missing("there are none").withNext("the first ceremony appoints them: conclave ceremony host")
	case threshold < 2:
		return missing("one custodian alone can open a backup")
	case count <= threshold:
		return missing("all %d shares are needed, so the loss of one loses every key", count)
	}
	return met("any %d of %d", threshold, count)
}

// backups needs only one node, because every backup has the whole cluster.
func (d deployment) backups() finding {
	mayMakeThem := func(n *vaultpb.NodeStatus) bool {
		return hostCheck(n, backupsName).GetStatus() != string(NotApplicable)
	}
	if !slices.ContainsFunc(d.status.GetNodes(), mayMakeThem) {
		return missing("no node makes automatic backups")
	}
	result := onEvery(d.status.GetNodes(), "", backupsName)
	var saving []*vaultpb.NodeStatus
	for _, n := range d.status.GetNodes() {
		if hostCheck(n, backupsName).GetStatus() != string(OK) {
			continue
		}
		if b := n.GetBackup(); b.GetAt() == nil || b.GetError() != "" {
			why := cmp.Or(b.GetError(), "it has saved none yet; the first follows the first ceremony")
			result = missing("node %s: %s", n.GetId(), why).withNext("conclave status")
			continue
		}
		if storage := hostCheck(n, backupStorageName); storage.GetStatus() == string(OK) {
			return met("node %s saves them %s", n.GetId(), storage.GetFound())
		}
		saving = append(saving, n)
	}
	if len(saving) > 0 {
		return onEvery(saving, "", backupStorageName)
	}
	return result
}

const replaceIssuedKey = "each of them runs this on their own computer: conclave client-cert renew --revoke-others"

func (d deployment) administrators() finding {
	names := map[string]bool{}
	for _, c := range d.certificates {
		if c.GetRole() == string(fsm.RoleAdministrator) {
			names[c.GetName()] = true
		}
	}
	list := strings.Join(slices.Sorted(maps.Keys(names)), ", ")
	if len(names) < 2 {
		return missing("fewer than two have a valid certificate: %s", cmp.Or(list, "none"))
	}
	doubtful := slices.DeleteFunc(slices.Sorted(maps.Keys(names)), func(name string) bool {
		return !d.hasIssuedKey(fsm.Who(string(fsm.RoleAdministrator) + "/" + name))
	})
	if len(doubtful) == 0 {
		return met("%s", list)
	}
	found := fmt.Sprintf("%s; another administrator may have the key of %s", list, strings.Join(doubtful, ", "))
	if len(names)-len(doubtful) < 2 {
		return missing("fewer than two count: %s", found).withNext(replaceIssuedKey)
	}
	return met("%s", found)
}

// renewalOverdue is how close to its expiry a certificate shows that nothing renews it. The packaged timer acts at 45 days.
// The agent acts with a third of the lifetime left, so a short-lived certificate is overdue only in its last quarter.
const renewalOverdue = 21 * 24 * time.Hour

func (d deployment) renewal() finding {
	current := map[string]bool{}
	for _, c := range d.certificates {
		holder := c.GetRole() + "/" + c.GetName()
		end := c.GetNotAfter().AsTime()
		margin := min(renewalOverdue, end.Sub(c.GetNotBefore().AsTime())/4)
		current[holder] = current[holder] || end.Sub(d.now) > margin
	}
	maps.DeleteFunc(current, func(_ string, renewed bool) bool { return renewed })
	if len(current) > 0 {
		return missing("overdue for %s", strings.Join(slices.Sorted(maps.Keys(current)), ", "))
	}
	return met("no certificate is overdue")
}

func (d deployment) classes() finding {
	if len(d.unlimited) > 0 {
		return missing("old versions never expire for keys such as %s", strings.Join(d.unlimited, ", "))
	}
	return met("no key is in a class without periods, except pinned signing keys")
}

func (d deployment) approvals() finding {
	open := []string{"destroy", "export", "grant"}
	for _, r := range d.rules {
		if r.GetClass() != "" || r.GetQuorum() == 0 || !slices.Contains(open, r.GetOperation()) {
			continue
		}
		if r.GetApprovers() <= r.GetQuorum() {
			return missing("the rule for %s needs %d of %d approvers, so it has none to spare", r.GetOperation(), r.GetQuorum(), r.GetApprovers()).
				withNext("lower the quorum, or add an approver: conclave group add GROUP NAME")
		}
		// Enough other approvers do not help if the doubtful ones make a quorum by themselves.
		doubtful := d.doubtfulApprovers(r)
		if quorum := int(r.GetQuorum()); int(r.GetApprovers())-len(doubtful) <= quorum || len(doubtful) >= quorum {
			return missing("the rule for %s needs %d of %d approvers, and an administrator may have the key of %s",
				r.GetOperation(), quorum, r.GetApprovers(), strings.Join(doubtful, ", ")).withNext(replaceIssuedKey)
		}
		open = slices.DeleteFunc(open, func(operation string) bool { return operation == r.GetOperation() })
	}
	if len(open) > 0 {
		return missing("one administrator alone can: %s", strings.Join(open, ", "))
	}
	return met("destroy, export and grant need approval")
}

// alerts leaves out requests that wait for approval, which are routine once the requirement for approvals is met.
func (d deployment) alerts() finding {
	status := proto.CloneOf(d.status)
	status.Alerts = slices.DeleteFunc(status.GetAlerts(), func(a *vaultpb.Alert) bool {
		// The requirement replicas judges a comparison that has just ended, which the alert follows only some seconds later.
		return a.GetName() == "approvals-waiting" || (a.GetName() == "replicas-differ" && d.compared != nil)
	})
	c := checkup{host: host{now: func() time.Time { return d.now }}}
	if r := c.alerts(status); r.Status != OK {
		return missing("%s", r.Found)
	}
	return met("none reports a problem")
}

// onEvery is met, with the given summary, if every node reports that it passes the named checks of its host.
func onEvery(nodes []*vaultpb.NodeStatus, summary string, checks ...string) finding {
	state := stateOK
	having := map[string][]string{}
	for _, n := range nodes {
		for _, name := range checks {
			c := hostCheck(n, name)
			switch status := Status(c.GetStatus()); {
			case status == OK:
				continue
			case status == Warn || status == Fail:
				state = stateMissing
			case state == stateOK:
				state = stateUnseen
			}
			found := cmp.Or(c.GetFound(), "no report")
			having[found] = append(having[found], n.GetId())
		}
	}
	var parts []string
	for found, ids := range having {
		parts = append(parts, fmt.Sprintf("%s: %s", strings.Join(slices.Compact(ids), ", "), found))
	}
	slices.Sort(parts)
	return finding{State: state, Found: cmp.Or(strings.Join(parts, "; "), summary)}
}

// hostCheck returns nil if the node has not reported that check.
func hostCheck(n *vaultpb.NodeStatus, name string) *vaultpb.HostCheck {
	for _, c := range n.GetHostChecks() {
		if c.GetName() == name {
			return c
		}
	}
	return nil
}
