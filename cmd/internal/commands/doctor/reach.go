package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
)

const (
	// callTimeout bounds one call of one node.
	callTimeout = 4 * time.Second
	// callsAtOnce is how many nodes are asked side by side.
	callsAtOnce = 8
)

// reach asks the cluster, as the caller, and then each of its nodes by its own address.
func (c *checkup) reach(ctx context.Context) []Result {
	const name = "cluster"
	if !c.caller.given() {
		return []Result{absent(name, "there are no client credentials to query the cluster with")}
	}
	if c.unusable {
		return []Result{absent(name, "the client credentials cannot be used")}
	}
	status, err := c.status(ctx, c.caller.Addresses, c.patience)
	if kind.Of(err) == kind.Uninitialised { // the first node has not led yet, or this node has not heard of it
		return []Result{warn(name, err.Error(), "start the cluster's first node, and wait until its log says that it is the leader")}
	}
	if err != nil {
		return []Result{fail(name, err.Error(),
			"start the nodes, and correct the client checks above: no address of CONCLAVE_ADDR answers this caller; on a node's machine, "+
				"conclave health --config FILE shows which nodes are missing")}
	}
	for _, n := range status.GetNodes() {
		if n.GetBackup() != nil && n.GetId() != c.cfg.Node {
			c.saver = n.GetId()
		}
	}
	results := []Result{c.overview(name, status), c.alerts(status), datacenters(status), network(status), anchors(status), replicas(status)}
	results = slices.Concat(results, checklist(status), c.each(ctx, status))
	return append(results, versions(status), absent("cluster clock",
		"not checked: the API does not report the clocks of nodes; check time synchronisation on each"))
}

// status gives each node the whole patience, because a status itself waits for distant or silent nodes. It outlasts three silent addresses.
func (c *checkup) status(ctx context.Context, addresses []string, patience time.Duration) (*vaultpb.StatusReply, error) {
	cfg := client.Config{Addresses: addresses, Timeout: patience * time.Duration(min(max(len(addresses), 1), 4)), AttemptTimeout: patience}
	ctx, cancel := context.WithTimeout(ctx, cfg.Timeout)
	defer cancel()
	cfg.KeyPassphraseFile = c.caller.Passphrase
	if err := cfg.LoadFiles(c.caller.CA, c.caller.Cert, c.caller.Key); err != nil {
		return nil, err
	}
	if c.caller.Token != nil {
		if err := c.caller.Token(&cfg); err != nil {
			return nil, err
		}
	}
	api, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer api.Close()
	return api.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
}

// overview is the cluster as one node sees it.
func (c *checkup) overview(name string, s *vaultpb.StatusReply) Result {
	var sealed []string
	for _, n := range s.GetNodes() {
		if advice.Sealed(n) {
			sealed = append(sealed, n.GetId())
		}
	}
	found := fmt.Sprintf("%s, %d nodes, leader %s", s.GetCluster(), len(s.GetNodes()), or(s.GetLeader(), "none"))
	if len(sealed) > 0 {
		found += ", sealed: " + strings.Join(sealed, ", ")
	}
	switch {
	case s.GetLeader() == "" || s.GetLeaderless() != "":
		return warn(name, found, "without a leader nothing can be changed: "+s.GetLeaderless())
	case s.GetRosterVersion() == 0:
		return warn(name, found, "no key can be used before custodians generate the master key: conclave ceremony host")
	case len(sealed) > 0:
		return warn(name, found, "no key can be used there until custodians unseal: conclave unseal")
	case !slices.ContainsFunc(s.GetNodes(), serves):
		return warn(name, found+", and no node uses keys", "see why in the standing of each node: conclave status")
	}
	return good(name, "%s", found)
}

func serves(n *vaultpb.NodeStatus) bool { return n.GetStanding() == fsm.StandingServing.String() }

func unreachable(n *vaultpb.NodeStatus) bool { return n.GetRole() == "unreachable" }

// alerts names what conclave alerts shows, and the conditions that it will show if they last.
func (c *checkup) alerts(s *vaultpb.StatusReply) Result {
	const name = "alerts"
	var names []string
	for _, a := range s.GetAlerts() {
		names = append(names, quote.Line(a.GetName()))
	}
	for _, is := range advice.Conditions(s, c.now()) {
		// The status gives every trouble of a log or its archive as usage-log-full. The check of the node quotes it.
		if !(alert.Alert{Name: is.Name}).IsNotice() && is.Name != "usage-log-full" {
			names = append(names, is.Name)
		}
	}
	slices.Sort(names)
	found := strings.Join(slices.Compact(names), ", ")
	switch {
	case advice.ServesNoApplication(s): // no other check shows it, because the nodes are healthy
		return fail(name, found, "no application is served until an administrator runs: "+alert.Alert{Name: alert.LevelTooLow}.Rule().Next)
	case found != "":
		return warn(name, found, "see what to do with: conclave alerts, and: conclave status")
	}
	return good(name, "none that this caller may see")
}

// datacenters says whether the cluster survives the loss of any one.
func datacenters(s *vaultpb.StatusReply) Result {
	const name = "datacenters"
	risks := advice.DatacenterRisks(s)
	switch {
	case len(risks) > 0:
		return warn(name, "the cluster depends on a single datacenter", strings.Join(risks, "; "))
	case s.GetLeader() == "" || s.GetLeaderless() != "" || len(s.GetNeededDatacenters()) > 0:
		return absent(name, "there is only one datacenter, or no leader")
	case !slices.ContainsFunc(s.GetNodes(), serves):
		return absent(name, "not checked: no node uses keys")
	}
	return good(name, "the cluster survives the loss of any one")
}

// network shows the links between the nodes, and whether the settings fit them.
func network(s *vaultpb.StatusReply) Result {
	const name = "network"
	if advice.RoundTrips(s) == "" {
		return absent(name, "no node reports a round trip")
	}
	found := "round trips " + advice.RoundTrips(s)
	for _, r := range advice.Routes(s) {
		found += quote.Line(fmt.Sprintf(", %s to %s %s", r.From, r.To, r.RoundTrip))
	}
	found += fmt.Sprintf("; lease %s; a revocation waits %s", advice.LeaseLength(s), advice.RevocationWait(s))
	if cut := advice.CutLinks(s); cut != "" {
		found += "; cut: " + quote.Line(cut)
	}
	if warnings := advice.NetworkWarnings(s); len(warnings) > 0 {
		return warn(name, found, strings.Join(warnings, "; "))
	}
	return good(name, "%s", found)
}

// anchors has a line of its own, so that no other trouble of a node hides it.
func anchors(s *vaultpb.StatusReply) Result {
	const name = "anchors"
	var found []string
	for _, n := range s.GetNodes() {
		if n.GetAnchorTrouble() != "" {
			found = append(found, fmt.Sprintf("node %s: %s", n.GetId(), quote.Line(n.GetAnchorTrouble())))
		}
	}
	if len(found) > 0 {
		return warn(name, strings.Join(found, "; "), "keep a copy of its files, and find out who had the machine; see: conclave help audit")
	}
	if at := slices.IndexFunc(s.GetNodes(), unreachable); at >= 0 {
		return absent(name, "not known for node %s, which does not answer", s.GetNodes()[at].GetId())
	}
	return good(name, "no node says that its usage log is behind its anchor")
}

func or(text, otherwise string) string {
	if text == "" {
		return otherwise
	}
	return text
}

// each calls every node's own address, as clients of this host would.
func (c *checkup) each(ctx context.Context, s *vaultpb.StatusReply) []Result {
	results := make([]Result, len(s.GetNodes()))
	// The doctor connects to the node, and the node to the others. A node that reports nonsense must not make it wait for long.
	patience := c.patience + 6*min(advice.LongestRoundTrip(s), time.Second)
	var calls errgroup.Group
	calls.SetLimit(callsAtOnce)
	for i, n := range s.GetNodes() {
		calls.Go(func() error {
			results[i] = c.one(ctx, n, patience)
			return nil
		})
	}
	_ = calls.Wait() // what fails is a result
	return results
}

// witness: it has no key to use, no certificate for clients, and nothing to say to them.
func witness(n *vaultpb.NodeStatus) bool { return n.GetStanding() == fsm.StandingWitness.String() }

func (c *checkup) one(ctx context.Context, n *vaultpb.NodeStatus, patience time.Duration) Result {
	name := "node " + n.GetId()
	if why := advice.Unfit(n); why != "" {
		return warn(name, why, "read its log, and see: conclave help monitoring")
	}
	if witness(n) && n.GetError()+n.GetDiskTrouble() != "" {
		return warn(name, quote.Line(or(n.GetError(), n.GetDiskTrouble())), "on the witness's machine: conclave health --config FILE")
	}
	if witness(n) {
		return absent(name, "the witness serves no client; on its machine: conclave health --config FILE")
	}
	if n.GetAddr() == "" {
		return warn(name, "the cluster does not know its address: "+or(n.GetError(), "it does not answer"), "start it, and look into its log")
	}
	reply, err := c.status(ctx, []string{n.GetAddr()}, patience)
	if err != nil {
		return warn(name, err.Error(), "start it, and see that this host reaches "+n.GetAddr())
	}
	if reply.GetNode() != n.GetId() {
		return warn(name, fmt.Sprintf("node %s answers at its address %s", reply.GetNode(), n.GetAddr()), "correct api.advertise of both nodes")
	}
	if n.GetError() != "" {
		return warn(name, quote.Line(n.GetError()), "read its log, and see: conclave status")
	}
	if n.GetDiskTrouble() != "" {
		return warn(name, n.GetDiskTrouble(), "free space there or enlarge its disk")
	}
	if n.GetUsageTrouble() != "" {
		return warn(name, n.GetUsageTrouble(), "set up or repair its archive (conclave help archive), or raise usage_log.max_mib")
	}
	if n.GetSyslogTrouble() != "" {
		return warn(name, n.GetSyslogTrouble(), "see: conclave help siem")
	}
	if why := n.GetBackup().GetError(); why != "" {
		return warn(name, "its latest backup failed: "+quote.Line(why), "see: conclave help backup")
	}
	if !serves(n) {
		return warn(name, fmt.Sprintf("answers at %s, but uses no keys: %s", n.GetAddr(), quote.Line(n.GetStanding())), "see: conclave status")
	}
	return good(name, "answers at %s", n.GetAddr())
}

// versions of the program: equal, but for the time of an upgrade.
func versions(s *vaultpb.StatusReply) Result {
	const name = "versions"
	var all, nodes []string
	for _, n := range s.GetNodes() {
		if v := n.GetVersion(); v != "" {
			nodes = append(nodes, n.GetId()+" "+v)
			if !slices.Contains(all, v) {
				all = append(all, v)
			}
		}
	}
	switch len(all) {
	case 0:
		return absent(name, "no node reports its version")
	case 1:
		if len(nodes) < len(s.GetNodes()) {
			return absent(name, "%d of %d nodes run %s, and the others do not answer", len(nodes), len(s.GetNodes()), all[0])
		}
		return good(name, "all of %d nodes run %s", len(nodes), all[0])
	}
	return warn(name, strings.Join(nodes, ", "), "finish the upgrade: all nodes should run the same version")
}
