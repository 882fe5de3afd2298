package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/health/replicas"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/identity/pki"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Config of a Keeper. Every field is needed unless it says otherwise.
type Config struct {
	Control *control.Plane
	Seal    *seal.Keeper
	Calls   *calendar.Calls
	Version string // of the program, for status
	// Replicas compares the nodes' states.
	Replicas *replicas.Comparer
	// BeforeRaise prepares for a feature level that every node understands. It may be nil.
	BeforeRaise func(ctx context.Context, level uint32) error
	// ClusterAddr and APIAddr are where this node is called now; the state is told if it says otherwise.
	ClusterAddr, APIAddr string
	// Datacenter is the setting, of which the state is told in the same way; empty: the state's label stays.
	Datacenter string
	// GossipAddr is where this node gossips, told to nodes that ask; empty: it does not.
	GossipAddr string
	// TangAddr is where this node serves Tang over plain HTTP, for status; empty: it does not.
	TangAddr string
	Token    hsm.Token
	// Backups says how this node's own backups are; nil: it makes none.
	Backups func() *BackupStatus
	// UsageTrouble says what is wrong with this node's usage log; empty: nothing.
	UsageTrouble func() string
	// AnchorTrouble says that this node's usage log lost its end; empty: it did not.
	AnchorTrouble func() string
	// SyslogTrouble says which receivers are behind; nil: this node has none.
	SyslogTrouble func() string
	// Alerts are those that this node has raised; nil: nobody watches.
	Alerts func() []alert.Alert
	// CheckHost checks this node's machine and settings. It may be nil.
	CheckHost func() []HostCheck
	// Authority returns the cluster's CA, for signatures within ctx.
	Authority func(ctx context.Context) (*pki.Authority, error)
}

// Keeper keeps who belongs to the cluster: its nodes and its clients.
type Keeper struct {
	noting sync.Map // the fsm.RecordClientAddress that are under way

	cfg   Config
	plane *control.Plane
	log   *slog.Logger
	// device is what this node's token says of itself; it does not change while a process runs.
	device     fsm.Device
	describing atomic.Bool // a change of this node is on its way into the log
	rekeying   atomic.Bool // gossip gets another key
	gossip     atomic.Pointer[openedKey]

	digests digester
}

// New makes a keeper and starts nothing.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg, plane: cfg.Control, log: cfg.Control.Logger, device: Device(cfg.Token), digests: make(digester, 1)}
	k.device.Software = line(cfg.Version, maxDeviceText)
	control.Handle(k.plane, kindStatus, func(_ context.Context, q StatusQuery) (NodeStatus, error) { return k.local(q), nil })
	control.Handle(k.plane, kindGossip, func(context.Context, struct{}) (string, error) { return cfg.GossipAddr, nil })
	return k
}

// Kinds of calls between nodes.
const (
	kindStatus = "status"
	kindGossip = "gossip"
)

// StatusQuery says what a status leaves out or adds. Nodes before release 0.5 send the zero value, and ignore the fields.
type StatusQuery struct {
	// SkipDigests leaves out the only part whose cost grows with the catalog.
	SkipDigests bool `cbor:"skip_digests,omitempty"`
	// CheckHosts asks for NodeStatus.HostChecks. Only administrators get them, because they name paths and weaknesses.
	CheckHosts bool `cbor:"check_hosts,omitempty"`
	// CompareReplicas begins a comparison. Only administrators may, because it costs every node a pass over its records.
	CompareReplicas bool `cbor:"-"`
}

// HostCheck is what a node found when it checked one aspect of its machine or settings. See vaultpb.HostCheck.
type HostCheck struct {
	Name   string `cbor:"name"`
	Status string `cbor:"status"`
	Found  string `cbor:"found"`
	Advice string `cbor:"advice"`
}

// NodeStatus is one node as it sees itself.
type NodeStatus struct {
	ID          fsm.NodeID    `cbor:"id"`
	Addr        string        `cbor:"addr"`
	TangAddr    string        `cbor:"tang_addr,omitempty"`
	Datacenter  string        `cbor:"datacenter"`
	HSM         string        `cbor:"hsm"`
	Library     string        `cbor:"hsm_library"`
	Sealed      bool          `cbor:"sealed"`
	Role        string        `cbor:"role"` // leader, follower, nonvoter; unreachable
	Applied     uint64        `cbor:"applied"`
	Digest      string        `cbor:"digest"` // hex
	DigestIndex uint64        `cbor:"digest_index"`
	Lease       bool          `cbor:"lease"`
	Term        uint64        `cbor:"term"`
	Error       string        `cbor:"error,omitempty"`
	Version     string        `cbor:"version"`
	Understands uint32        `cbor:"understands"` // newest feature level
	DiskFree    uint64        `cbor:"disk_free"`   // see space.Report
	DiskTotal   uint64        `cbor:"disk_total"`
	DiskFullIn  time.Duration `cbor:"disk_full_in"`
	DiskTrouble string        `cbor:"disk_trouble"`
	// UsageTrouble: see usage.Log.Trouble.
	UsageTrouble string `cbor:"usage_trouble"`
	// AnchorTrouble: see Config.
	AnchorTrouble string `cbor:"anchor_trouble"`
	// SyslogTrouble says which receivers are behind, and why.
	SyslogTrouble string `cbor:"syslog_trouble"`
	// Alerts are for the node that asks. Callers get Status.Alerts.
	Alerts []alert.Alert `cbor:"alerts,omitempty"`
	// Notices are apart from Alerts, because an older node would show them as warnings.
	Notices []alert.Alert `cbor:"notices,omitempty"`
	// RestartTrouble and RotationTrouble: see seal.Keeper. Keeps are the nodes whose restart keys it has.
	RestartTrouble  string       `cbor:"restart_trouble"`
	RotationTrouble string       `cbor:"rotation_trouble"`
	Keeps           []fsm.NodeID `cbor:"keeps"`
	// RestartedAt and RestartKeepers are added by the node that was asked: when this one last got its restart key back, and who has it now.
	RestartedAt    fsm.Time     `cbor:"-"`
	RestartKeepers []fsm.NodeID `cbor:"-"`
	// Seal and Network are empty for a node of release 0.3 or older.
	Seal    seal.Mode     `cbor:"seal,omitempty"`
	Network topology.View `cbor:"network"`
	// Fitness is added by the node that was asked, from the views of all nodes; nil if it is unknown.
	Fitness *topology.Fitness `cbor:"-"`
	// Behind is added by the node that was asked: this node answers, but does not keep up with the leader.
	Behind bool `cbor:"-"`
	// HostChecks are empty unless the query asks for them, and for a node of release 0.5 or older.
	HostChecks []HostCheck `cbor:"host_checks,omitempty"`
	// Backup is nil where the node makes none.
	Backup   *BackupStatus `cbor:"backup,omitempty"`
	InRoster bool          `cbor:"-"` // by the state of the node that was asked
	Voter    bool          `cbor:"-"` // by the same node
	Standing string        `cbor:"-"` // serving, draining, drained, removing: the word of the state of the node that was asked
}

// BackupStatus is what a node says of the backups that it makes by itself.
type BackupStatus struct {
	At    time.Time     `cbor:"at"` // of the last good one; zero: there is none
	Index uint64        `cbor:"index"`
	Every time.Duration `cbor:"every"`
	Error string        `cbor:"error,omitempty"` // why the latest try failed
	// Verified: what was written is read again. A program that takes backups has only its word.
	Verified bool `cbor:"verified"`
	// Increment is the index of the state that the backup's increment has; 0: it has none. Only the node itself needs it.
	Increment uint64 `cbor:"-"`
}

// Status is the cluster as one node sees it.
type Status struct {
	Cluster    fsm.Cluster
	Leader     fsm.NodeID
	Node       fsm.NodeID
	Nodes      []NodeStatus
	Roster     uint32
	Gone       []fsm.NodeID // nodes of the roster that get no shares any more
	LogSize    uint64
	Generation uint32
	Index      uint64 // of this node's state
	Keys       fsm.KeyCount
	Wallets    int
	Rotation   *seal.Progress // nil: the master was never rotated
	Drills     []fsm.Drill    // that are overdue; for those who may know the custodians
	Exposure   string         // see fsm.Ceremonies.Exposure; for the same
	// Graces are the nodes that may decrypt against a restriction; for those who may read the log, or list the ceremonies.
	Graces []control.Grace
	// Leaderless says why this node has no leader, who is missing, and what helps; empty if it has one.
	Leaderless string
	// NeededDatacenters are those without any one of which too few voters would be left. UnsealedDatacenter has all unsealed nodes; empty if there are several, or none.
	NeededDatacenters  []string
	UnsealedDatacenter string
	// AdministratorsUntil is when the last administrator's certificate ends; zero if none is valid.
	AdministratorsUntil fsm.Time
	// Lease, Wait and LowWait are the worst in the nodes' views: the shortest lease, and the longest waits. Below feature level 3
	// each node estimates them from its own setting.
	Lease, Wait, LowWait time.Duration
	// Alerts are those of all nodes that the caller may see.
	Alerts []alert.Alert
	// Replicas has the last comparison of the nodes' states.
	Replicas replicas.Report

	// Of the master key: see fsm.Master.
	PostQuantum      bool
	PostQuantumSince fsm.Time
}

// Status asks every node. It is there to say why there is no quorum, so it needs none.
func (k *Keeper) Status(ctx context.Context, c policy.Principal) (Status, error) {
	return k.StatusFor(ctx, c, StatusQuery{})
}

// StatusFor is Status without what the query leaves out.
func (k *Keeper) StatusFor(ctx context.Context, c policy.Principal, q StatusQuery) (Status, error) {
	if err := k.plane.AuthorizeHere(ctx, c, fsm.ReadStatus); err != nil {
		return Status{}, err
	}
	s := k.plane.State()
	leader, _ := k.plane.Proposer.Leader()
	roster, _ := s.Roster()
	st := Status{
		Cluster: s.Cluster(), Leader: leader, Node: k.plane.Node, Roster: roster.Version, Gone: roster.Gone(s), LogSize: s.Tree().Size, Generation: s.Cluster().MasterGeneration,
		Index: s.Applied(), Keys: s.CountKeys(), AdministratorsUntil: s.AdministratorsUntil(fsm.TimeOf(k.plane.Now())),
	}
	if s.HeldSince().IsZero() {
		st.Cluster.Hold = nil // the last held key was released
	}
	master, _ := s.Master()
	st.PostQuantum, st.PostQuantumSince = master.IsPostQuantum(), master.PostQuantumSince
	st.Wallets = s.Wallets().Count()
	st.Keys.Living -= len(s.Keys(fsm.OwnKeys, "", control.MaxPage))
	st.Rotation = seal.ProgressOf(s)
	if policy.Authorize(s, c, fsm.ReadCeremonies, fsm.Resource{}) == nil || policy.Authorize(s, c, fsm.ReadLog, fsm.Resource{}) == nil {
		st.Exposure, st.Graces = s.Ceremonies().Exposure(), control.Holding(s)
		st.Drills = slices.DeleteFunc(s.Ceremonies().Drills(), func(d fsm.Drill) bool { return !d.Overdue(fsm.TimeOf(k.plane.Now())) })
	}
	maySeeDetails := policy.Authorize(s, c, fsm.SaveBackup, fsm.Resource{}) == nil
	administers := maySeeDetails && c.ID.Role() == fsm.RoleAdministrator
	q.CheckHosts = q.CheckHosts && administers
	st.Replicas = k.cfg.Replicas.Report()
	if q.CompareReplicas && administers {
		st.Replicas = k.cfg.Replicas.Compare(ctx)
	}
	var disowned disowning
	st.Nodes, disowned = k.askWithProgress(ctx, s, q)
	for _, n := range st.Nodes {
		if lease := n.Network.Lease; lease != 0 {
			st.Lease = min(cmp.Or(st.Lease, lease), lease)
		}
		st.Wait, st.LowWait = max(st.Wait, n.Network.Wait), max(st.LowWait, n.Network.LowWait)
	}
	st.Alerts = takeAlerts(st.Nodes, func(a fsm.Action) bool { return policy.Authorize(s, c, a, fsm.Resource{}) == nil })
	if k.cfg.Alerts != nil {
		st.Alerts = alert.ForCaller(s, c, st.Alerts, k.cfg.Alerts())
	}
	what, lasting := k.outage(s, st.Nodes)
	st.Alerts = alert.WithOutage(st.Alerts, what, lasting)
	if !maySeeDetails {
		hideDetails(st.Nodes)
	}
	if leader != "" {
		disowned = disowning{} // the leader counts this node as a member
	}
	if err := k.outside(s, disowned); err != nil {
		return Status{}, err
	}
	if leader == "" {
		st.Leader, st.Leaderless = leaderOf(st.Nodes), k.whyLeaderless(st.Nodes)
	} else {
		st.NeededDatacenters, st.UnsealedDatacenter = dependence(st.Nodes)
		st.Alerts = append(st.Alerts, gatheredNotices(st)...) // notices come last
	}
	return st, nil
}

// gatheredNotices evaluates the conditions that need the answers of all nodes.
func gatheredNotices(st Status) (all []alert.Alert) {
	summary := alert.Summary{
		NeedsOne:     len(st.NeededDatacenters) > 0 || st.UnsealedDatacenter != "",
		FeatureLevel: st.Cluster.FeatureLevel, Understood: fsm.FeatureLevel,
	}
	datacenters := map[string]bool{}
	for _, n := range st.Nodes {
		datacenters[n.Datacenter] = true
		summary.Understood = min(summary.Understood, n.Understands)
	}
	summary.Datacenters = len(datacenters)
	for _, name := range []string{alert.DatacenterNeeded, alert.LevelRaisable} {
		if what := alert.Describe(name, alert.Facts{Summary: summary}); what != "" {
			all = append(all, alert.Alert{Name: name, What: what})
		}
	}
	return all
}

// takeAlerts moves the nodes' alerts into one list.
func takeAlerts(nodes []NodeStatus, may func(fsm.Action) bool) []alert.Alert {
	raised := map[string][]alert.Alert{}
	var silent []string
	for i, n := range nodes {
		raised[string(n.ID)], nodes[i].Alerts, nodes[i].Notices = slices.Concat(n.Alerts, n.Notices), nil, nil
		if n.Role == unreachable && n.Standing != fsm.StandingRemoving.String() {
			silent = append(silent, string(n.ID))
		}
	}
	return alert.Merge(raised, silent, may)
}

// hideDetails keeps from others than administrators what a program for backups printed, which may name places and passwords, and the names of keys.
func hideDetails(nodes []NodeStatus) {
	for i, n := range nodes {
		if n.RotationTrouble != "" {
			nodes[i].RotationTrouble = "administrators see why"
		}
		if own, _, quotes := strings.Cut(n.SyslogTrouble, quote.Saying); quotes { // a receiver may repeat the event that it rejects
			nodes[i].SyslogTrouble = own + "; administrators see why"
		}
		if n.Backup != nil && n.Backup.Error != "" {
			b := *n.Backup
			b.Error = "administrators see why"
			nodes[i].Backup = &b
		}
	}
}

// Leaderless asks the other nodes, and says why nobody leads. It shows nothing but names of nodes.
func (k *Keeper) Leaderless(ctx context.Context) string {
	if _, led := k.plane.Proposer.Leader(); led {
		return ""
	}
	s := k.plane.State()
	nodes, disowned := k.ask(ctx, s)
	if err := k.outside(s, disowned); err != nil {
		return err.Error()
	}
	return k.whyLeaderless(nodes)
}

// whyLeaderless does not blame the network if this node has a reason to refuse the leader.
func (k *Keeper) whyLeaderless(nodes []NodeStatus) string {
	if k.cfg.Alerts != nil && slices.ContainsFunc(k.cfg.Alerts(), func(a alert.Alert) bool { return a.Name == alert.TreeDiffers }) {
		return "this node follows no leader, and its committed history differs from that of other nodes: conclave help history-differs"
	}
	return leaderless(k.plane.Proposer.Voters(), nodes)
}

// leaderOf is the node that says of itself that it leads; of two the one of the newer term, which the other has not heard of.
func leaderOf(nodes []NodeStatus) (id fsm.NodeID) {
	term := uint64(0)
	for _, n := range nodes {
		if n.Role == "leader" && n.Term >= term {
			id, term = n.ID, n.Term
		}
	}
	return id
}

func leaderless(voters []fsm.NodeID, nodes []NodeStatus) string {
	if id := leaderOf(nodes); id != "" {
		return fmt.Sprintf("node %s leads, but cannot reach the node that you called. Check that one's cluster port: is it behind a firewall? Until then it uses no key; call another node", id)
	}
	var missing []string
	for _, id := range voters {
		i := slices.IndexFunc(nodes, func(n NodeStatus) bool { return n.ID == id })
		if i < 0 || nodes[i].Role == unreachable {
			missing = append(missing, string(id))
		}
	}
	answer, need := len(voters)-len(missing), len(voters)/2+1
	if len(voters) == 0 {
		return "there is no leader, and this node does not know who votes: it has not joined, or lost its log"
	}
	if answer >= need {
		return fmt.Sprintf("there is no leader that this node reaches, although %d of %d voters answer: an election takes a few seconds; "+
			"if it lasts, ask another node, and read the nodes' logs", answer, len(voters))
	}
	return fmt.Sprintf("there is no leader: %d of %d voters answer, and %d must. Missing: %s. Start them, or repair the network between "+
		"them. If they have new addresses, name those under peers in this node's file (conclave help machine-replaced). If their disks are "+
		"permanently lost, custodians can recover the cluster from a surviving node (conclave recover), or from a backup if that "+
		"has more events: conclave help quorum-lost",
		answer, len(voters), need, strings.Join(missing, ", "))
}

// dependence finds the datacenters that must not be lost now: each without which no majority of the voters would answer, and the one that has all unsealed nodes.
func dependence(nodes []NodeStatus) (needed []string, unsealed string) {
	voters, total := 0, 0
	answering, open := map[string]int{}, map[string]bool{}
	for _, n := range nodes {
		if n.Voter {
			voters++
			if n.Role != unreachable {
				answering[n.Datacenter]++
				total++
			}
		}
		if !n.Sealed {
			open[n.Datacenter] = true
		}
	}
	for _, place := range slices.Sorted(maps.Keys(answering)) {
		if total-answering[place] <= voters/2 {
			needed = append(needed, place)
		}
	}
	if len(open) == 1 {
		unsealed = slices.Collect(maps.Keys(open))[0]
	}
	return needed, unsealed
}

// unreachable is the role of a node that does not answer.
const unreachable = "unreachable"

// ask asks every member how it is. disowned is empty if any other member answers this node as a member.
func (k *Keeper) ask(ctx context.Context, s *fsm.State) (all []NodeStatus, disowned disowning) {
	return k.askFor(ctx, s, StatusQuery{SkipDigests: true})
}

func (k *Keeper) askFor(ctx context.Context, s *fsm.State, q StatusQuery) (all []NodeStatus, disowned disowning) {
	roster, _ := s.Roster()
	voters := k.plane.Proposer.Voters()
	var known atomic.Bool
	var mu sync.Mutex // guards disowned
	all = control.AskAll(ctx, k.plane, s, func(ctx context.Context, n fsm.Node) NodeStatus {
		answer, err := control.Ask[NodeStatus](ctx, k.plane, n.ID, kindStatus, q)
		switch {
		case err != nil:
			answer = NodeStatus{Role: unreachable, Sealed: true, Error: k.silence(n.ID, err)}
			mu.Lock()
			disowned.note(n.ID, err)
			mu.Unlock()
		case n.ID != k.plane.Node:
			known.Store(true)
		}
		answer.ID, answer.Addr, answer.Datacenter, answer.HSM, answer.Library = n.ID, n.APIAddr, n.Datacenter, n.Device.HSM, n.Device.Library
		answer.Standing, answer.InRoster, answer.Voter = standing(s.Standing(n), answer), control.Enrolled(s, roster, n.ID), slices.Contains(voters, n.ID)
		if n.Witness { // it never has a master key
			answer.Seal = ""
		}
		if n.Restart != nil {
			answer.RestartedAt = n.Restart.At
		}
		return answer
	})
	var views []topology.View
	for _, n := range all {
		views = append(views, n.Network)
	}
	fitness := topology.FitnessIn(views)
	for i := range all {
		if f := fitness[all[i].ID]; f != (topology.Fitness{}) {
			all[i].Fitness = &f
		}
		for _, keeper := range all {
			if slices.Contains(keeper.Keeps, all[i].ID) {
				all[i].RestartKeepers = append(all[i].RestartKeepers, keeper.ID)
			}
		}
	}
	if known.Load() {
		return all, disowning{}
	}
	return all, disowned
}

// standing is what was ordered of a node, or, of one that is to use keys, why it does not.
func standing(ordered fsm.Standing, n NodeStatus) string {
	switch {
	case ordered != fsm.StandingServing:
		return ordered.String()
	case n.Role == unreachable:
		return unreachable
	case n.Sealed:
		return "sealed"
	case !n.Lease:
		return noLease
	}
	return ordered.String()
}

// InUse reports whether any member uses keys now.
func (k *Keeper) InUse(ctx context.Context) bool {
	all, _ := k.ask(ctx, k.plane.State())
	return slices.ContainsFunc(all, func(n NodeStatus) bool { return n.Lease && !n.Sealed })
}

// silence says since when a node is missing, as far as gossip knows, and how that shows.
func (k *Keeper) silence(id fsm.NodeID, err error) string {
	why := err.Error()
	if silent, is := errors.AsType[*control.UnreachableError](err); is {
		why = "it is unreachable: " + silent.Err.Error()
	}
	if errors.Is(err, context.DeadlineExceeded) { // it is paused, or the network loses what is sent
		why = "it does not answer"
	}
	if since, gone := strings.CutPrefix(k.plane.Peers.Gossip(id), "gone "); gone {
		return since + ": " + why
	}
	return why
}

func (k *Keeper) local(q StatusQuery) NodeStatus {
	k.cfg.Seal.NoticeLoss()
	s := k.plane.State()
	digest, index := "", uint64(0)
	if !q.SkipDigests {
		digest, index = k.digests.of(s)
	}
	var backup *BackupStatus
	if k.cfg.Backups != nil {
		backup = k.cfg.Backups()
	}
	var syslog string
	if k.cfg.SyslogTrouble != nil {
		syslog = k.cfg.SyslogTrouble()
	}
	var alerts, notices []alert.Alert
	if k.cfg.Alerts != nil {
		for _, a := range k.cfg.Alerts() {
			if a.IsNotice() {
				notices = append(notices, a)
			} else {
				alerts = append(alerts, a)
			}
		}
	}
	lost := k.cfg.Seal.SealedBy()
	if i := slices.IndexFunc(alerts, func(a alert.Alert) bool { return a.Name == alert.ModuleHung }); i >= 0 {
		lost = alerts[i].What // it also says whether the node will exit
	}
	var hostChecks []HostCheck
	if q.CheckHosts && k.cfg.CheckHost != nil {
		hostChecks = k.cfg.CheckHost()
	}
	disk := k.plane.Disk.Report()
	return NodeStatus{
		Alerts: alerts, Backup: backup, SyslogTrouble: syslog, RestartTrouble: k.cfg.Seal.RestartTrouble(), RotationTrouble: k.cfg.Seal.RotationTrouble(), Keeps: k.cfg.Seal.Keeps(),
		Error:  cmp.Or(text(k.plane.Replica.Differs()), text(k.plane.Proposer.Trouble()), lost, k.plane.Clock.Alarm()),
		Sealed: k.cfg.Seal.Unsealed(s) != nil, Role: k.role(), Applied: s.Applied(), Digest: digest, DigestIndex: index,
		Understands: fsm.FeatureLevel,
		Lease:       k.leased(s), Term: k.plane.Proposer.Term(), Version: k.cfg.Version,
		DiskFree: disk.Free, DiskTotal: disk.Total, DiskFullIn: disk.FullIn, DiskTrouble: disk.Trouble(), UsageTrouble: k.cfg.UsageTrouble(),
		AnchorTrouble: k.cfg.AnchorTrouble(), Notices: notices, HostChecks: hostChecks,
		TangAddr: k.cfg.TangAddr, Seal: k.cfg.Seal.Mode(), Network: k.plane.Network(),
	}
}

// leased is false for an unsealed node that must not rely on its lease, for example because its log differs from that of the others.
func (k *Keeper) leased(s *fsm.State) bool {
	return k.plane.Lease().Valid() && (k.cfg.Seal.Unsealed(s) != nil || k.cfg.Seal.MayUse(s) == nil)
}

// text of an error; empty for none.
func text(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (k *Keeper) role() string {
	switch {
	case k.plane.Proposer.IsLeader():
		return "leader"
	case slices.Contains(k.plane.Proposer.Voters(), k.plane.Node):
		return "follower"
	default:
		return "nonvoter"
	}
}

// ListedNode is a member with what is known of it here.
type ListedNode struct {
	fsm.Node
	Gossip   string
	Voter    bool
	InRoster bool
	Standing fsm.Standing
}

// Listing is the members at an index.
type Listing struct {
	Nodes []ListedNode
	Gone  []fsm.NodeID // nodes of the roster that get no shares any more
	Index uint64
}

// List returns the members.
func (k *Keeper) List(ctx context.Context, c policy.Principal) (Listing, error) {
	s, err := k.plane.CurrentFor(ctx, c, fsm.ReadNodes, fsm.Resource{})
	if err != nil {
		return Listing{}, err
	}
	voters := k.plane.Proposer.Voters()
	roster, _ := s.Roster()
	all := Listing{Gone: roster.Gone(s), Index: s.Applied()}
	for _, n := range s.Nodes() {
		all.Nodes = append(all.Nodes, ListedNode{
			Node: n, Standing: s.Standing(n), Gossip: k.plane.Peers.Gossip(n.ID), Voter: slices.Contains(voters, n.ID),
			InRoster: control.Enrolled(s, roster, n.ID),
		})
	}
	return all, nil
}

// GossipPeers asks the other members where they gossip. Who is a member is the state's word; gossip only learns where to look.
func (k *Keeper) GossipPeers(ctx context.Context) []string {
	answers := control.AskAll(ctx, k.plane, k.plane.State(), func(ctx context.Context, n fsm.Node) string {
		if n.ID == k.plane.Node || n.RemovedAt != 0 {
			return ""
		}
		addr, err := control.Ask[string](ctx, k.plane, n.ID, kindGossip, struct{}{})
		if err != nil {
			return "" // it is asked again
		}
		return addr
	})
	return slices.DeleteFunc(answers, func(a string) bool { return a == "" })
}
