package advice

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func viewsOf(s *vaultpb.StatusReply) (views []topology.View) {
	for _, n := range s.GetNodes() {
		v := topology.View{Node: fsm.NodeID(n.GetId()), Setting: n.GetNetwork(), AcrossSites: n.GetAcrossSites()}
		v.Fitness = map[fsm.NodeID]topology.Fitness{v.Node: fitnessOf(n)}
		for _, l := range n.GetLinks() {
			v.Links = append(v.Links, topology.Link{
				To: fsm.NodeID(l.GetTo()), RoundTrip: l.GetRoundTrip().AsDuration(), Steady: l.GetSteady(), Distant: l.GetDistant(),
				Silent: l.GetSilent(), Via: fsm.NodeID(l.GetVia()),
			})
		}
		views = append(views, v)
	}
	return views
}

func labelsOf(s *vaultpb.StatusReply) map[fsm.NodeID]string {
	labels := map[fsm.NodeID]string{}
	for _, n := range s.GetNodes() {
		labels[fsm.NodeID(n.GetId())] = n.GetDatacenter()
	}
	return labels
}

// networkWordings add a remedy to what the alerts say, which already name the nodes.
var networkWordings = []wording{
	remedied("network-timers-short", "remove the setting, or elections may never finish"),
	remedied("datacenter-mislabelled", "set datacenter on each node, or one site may have most of the votes"),
	remedied("link-relayed", "repair the network between them"),
}

func remedied(condition, remedy string) wording {
	return wording{condition: condition, cluster: func(s *vaultpb.StatusReply) []string {
		return []string{quote.Line(alert.Describe(condition, alert.Facts{Summary: summaryOf(s)})) + "; " + remedy}
	}}
}

// NetworkWarnings are those of Warnings that are about the links between the nodes.
func NetworkWarnings(s *vaultpb.StatusReply) (all []string) {
	for _, w := range networkWordings {
		if holds(w.condition, alert.Facts{Summary: summaryOf(s)}) {
			all = append(all, w.cluster(s)...)
		}
	}
	return all
}

// Route is the connection between two datacenters. If they are the same, it is between nodes that are too far apart for one label.
type Route struct {
	From, To  string
	RoundTrip string // the longest between their nodes
}

// Routes returns the direct round trips between sites; none for a cluster in one site.
func Routes(s *vaultpb.StatusReply) (all []Route) {
	labels, longest, spans := labelsOf(s), map[[2]string]time.Duration{}, false
	for _, v := range viewsOf(s) {
		for _, l := range v.Links {
			from, to := labels[v.Node], labels[l.To]
			if l.RoundTrip == 0 || from == to && (!l.Steady || !l.Distant) {
				continue
			}
			pair := [2]string{min(from, to), max(from, to)}
			longest[pair], spans = max(longest[pair], l.RoundTrip), spans || l.Distant
		}
	}
	if !spans {
		return nil
	}
	for _, pair := range slices.SortedFunc(maps.Keys(longest), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		all = append(all, Route{pair[0], pair[1], plain.Latency(longest[pair])})
	}
	return all
}

// LongestRoundTrip returns the longest between any two nodes; 0 if none is measured.
func LongestRoundTrip(s *vaultpb.StatusReply) (longest time.Duration) {
	for _, v := range viewsOf(s) {
		longest = max(longest, v.Longest())
	}
	return longest
}

// RoundTrips sums up the round trips between the nodes; "" if none is measured.
func RoundTrips(s *vaultpb.StatusReply) string {
	if longest := LongestRoundTrip(s); longest > 0 {
		return "up to " + plain.Latency(longest)
	}
	return ""
}

// CutLinks lists the links that do not work although both nodes answer the status: "n1 to n3 (via n2)"; "" if there are none.
func CutLinks(s *vaultpb.StatusReply) string {
	var cut []string
	for _, v := range viewsOf(s) {
		for _, l := range v.Links {
			if l.Relayed() {
				cut = append(cut, fmt.Sprintf("%s to %s (via %s)", v.Node, l.To, l.Via))
			} else if to := nodeNamed(s, string(l.To)); l.Silent && to != nil && to.GetRole() != "unreachable" {
				cut = append(cut, fmt.Sprintf("%s to %s (no relay)", v.Node, l.To))
			}
		}
	}
	return strings.Join(cut, ", ")
}

// LeaseLength is the length of the serving lease; "" if no node reports it.
func LeaseLength(s *vaultpb.StatusReply) string {
	if s.GetLeaseLength() == nil {
		return ""
	}
	return plain.Latency(s.GetLeaseLength().AsDuration())
}

// RevocationWait says how long a revocation would wait if a node or a site were lost; "" if no node reports it.
func RevocationWait(s *vaultpb.StatusReply) string {
	if s.GetRevocationWait() == nil {
		return ""
	}
	wait := plain.Latency(s.GetRevocationWait().AsDuration())
	if low := s.GetRevocationWaitLow(); low != nil {
		wait += fmt.Sprintf(" (class low: %s)", plain.Latency(low.AsDuration()))
	}
	return wait + " for a lost node or site, after any election"
}
