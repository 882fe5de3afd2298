package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// lagging is how many entries a node is behind before that is said. Nodes answer at different moments, so a few mean nothing.
const lagging = 50

type clusterView struct {
	*vaultpb.StatusReply
	Serving     int
	Datacenters []datacenter
	Network     networkView
	Outage      string // why no node uses keys, if no finding says it
	Findings    []finding
	NoBackup    bool // a finding says that there is none
	Inbox       inbox
	Ceremonies  []string // that are open
	Dates       []deadline
	Backup      string
	Missing     string // why the keys, the requests or the dates are not known
	Flagged     []keyGroup
	Lockdowns   []*vaultpb.Lockdown
	SeesAllKeys bool
	KeysMissing string // why Flagged or Lockdowns may be incomplete

	SeesAllEvents bool // except those about the viewer
}

// networkView has what the nodes report about the links between them; texts are empty where they report nothing.
type networkView struct {
	RoundTrips, Cut, Lease, Wait string
	Routes                       []advice.Route
}

type datacenter struct {
	Name  string
	Nodes []nodeView
}

type nodeView struct {
	*vaultpb.NodeStatus
	Behind uint64 // entries; 0: it does not lag
}

// deadline is something that a person must do by a date.
type deadline struct {
	At         *timestamppb.Timestamp
	What, Next string
}

// clusterPage needs no quorum: without one it is needed most.
func clusterPage(v *visit) error {
	s, err := v.Status(v.ctx(), &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	now := time.Now()
	view := clusterView{StatusReply: s, Serving: serving(s), Datacenters: datacentersOf(s), Backup: advice.BackupAge(s.GetNodes(), now)}
	view.Network = networkView{
		RoundTrips: advice.RoundTrips(s), Cut: advice.CutLinks(s), Lease: advice.LeaseLength(s), Wait: advice.RevocationWait(s),
		Routes: advice.Routes(s),
	}
	if s.GetLeaderless() != "" {
		view.Missing = "They need a leader."
	} else if err := v.lookAhead(&view); err != nil {
		view.Missing = message(err)
	} else if err := v.lookAtKeys(&view); err != nil {
		view.KeysMissing = message(err)
	}
	view.gather(now)
	f := frame{Title: "Cluster", Section: "cluster", Live: true, Slower: s.GetKeys() / keysPerSecond}
	f.leaderless = s.GetLeaderless() != ""
	return v.render("cluster", f, view)
}

func datacentersOf(s *vaultpb.StatusReply) (all []datacenter) {
	var newest uint64
	for _, n := range s.GetNodes() {
		newest = max(newest, n.GetApplied())
	}
	for _, n := range slices.SortedStableFunc(slices.Values(s.GetNodes()), func(a, b *vaultpb.NodeStatus) int { return cmp.Compare(a.GetDatacenter(), b.GetDatacenter()) }) {
		if len(all) == 0 || all[len(all)-1].Name != n.GetDatacenter() {
			all = append(all, datacenter{Name: n.GetDatacenter()})
		}
		view := nodeView{NodeStatus: n}
		if behind := newest - n.GetApplied(); behind >= lagging && n.GetRole() != "unreachable" {
			view.Behind = behind
		}
		all[len(all)-1].Nodes = append(all[len(all)-1].Nodes, view)
	}
	return all
}

// lookAheadTrips: lookAhead reads the leader's state up to five times, each with a round trip to the leader and one to a majority.
const lookAheadTrips = 10

// lookAhead finds the requests that wait, and the dates that the visitor may know.
func (v *visit) lookAhead(view *clusterView) (err error) {
	v, cancel := v.limited(glance + lookAheadTrips*advice.LongestRoundTrip(view.StatusReply))
	defer cancel()
	if view.Inbox, err = v.inbox(false); err != nil {
		return err
	}
	if until := view.GetAdministratorsUntil(); until != nil && time.Until(until.AsTime()) >= advice.WarnBefore { // else it is a finding
		view.Dates = append(view.Dates, deadline{until, "The last administrator's certificate ends.", "conclave client-cert renew"})
	}
	if may, err := v.may(string(fsm.ReadCeremonies), ""); !may {
		return err
	}
	list, err := v.ListCeremonies(v.ctx(), &vaultpb.ListCeremoniesRequest{})
	if err != nil {
		return err
	}
	for _, c := range list.GetCeremonies() {
		if purpose := fsm.Purpose(c.GetPurpose()); open(c) && (purpose != fsm.PurposeUnseal || sealedIn(view.StatusReply)) {
			view.Ceremonies = append(view.Ceremonies, purposes[purpose].title)
		}
	}
	reply, err := v.GetRosters(v.ctx(), &vaultpb.GetRostersRequest{})
	if err != nil {
		return err
	}
	view.Dates = append(view.Dates, drills(reply.GetMaster().GetDrills())...)
	slices.SortStableFunc(view.Dates, func(a, b deadline) int { return a.At.AsTime().Compare(b.At.AsTime()) })
	return nil
}

// drills has one deadline for the custodians who are due on the same day. An overdue drill is a finding.
func drills(all []*vaultpb.CustodianDrill) (dates []deadline) {
	names := map[time.Time][]string{}
	for _, d := range all {
		if due := d.GetDue().AsTime(); due.After(time.Now()) {
			names[due.Truncate(day)] = append(names[due.Truncate(day)], d.GetCustodian())
		}
	}
	for _, d := range all {
		if on := d.GetDue().AsTime().Truncate(day); len(names[on]) > 0 && names[on][0] == d.GetCustodian() {
			what := "A drill is due for " + strings.Join(slices.Sorted(slices.Values(names[on])), ", ") + "."
			dates = append(dates, deadline{d.GetDue(), what, "conclave ceremony drill --identity FILE"})
		}
	}
	return dates
}

func (v *visit) limited(bound time.Duration) (*visit, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(v.ctx(), bound)
	brief := *v
	brief.r = v.r.WithContext(ctx)
	return &brief, cancel
}

// sealedIn reports whether a node that answers waits for shares.
func sealedIn(s *vaultpb.StatusReply) bool {
	return slices.ContainsFunc(s.GetNodes(), func(n *vaultpb.NodeStatus) bool { return n.GetSealed() && n.GetInRoster() && n.GetError() == "" })
}

func serving(s *vaultpb.StatusReply) (n int) {
	for _, node := range s.GetNodes() {
		if node.GetStanding() == "serving" && !advice.ServesNoApplication(s) {
			n++
		}
	}
	return n
}

// halted reports whether no node uses keys. It is a remark, and does not wait for a node that is gone.
func (v *visit) halted() bool {
	ctx, cancel := context.WithTimeout(v.ctx(), glance/5)
	defer cancel()
	s, err := v.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	return err == nil && serving(s) == 0
}
