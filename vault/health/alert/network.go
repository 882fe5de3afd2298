package alert

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/vault/health/topology"
)

// A condition of the network must last for networkHold, and be gone for networkCalm, so that a round trip near a limit does not
// make an alert flap. networkCalm also covers the time in which a restarted node measures again.
const networkHold, networkCalm = 2 * time.Minute, 5 * time.Minute

// A node can need 30 s to notice a faulty link, and the alert must come within a minute. It looks each name up every 21 s or so, and
// dnsHold lets one lookup fail.
const linkHold, dnsHold = 15 * time.Second, 25 * time.Second

// nodesWhere lists the nodes whose view meets a condition.
func nodesWhere(f Facts, meets func(topology.View) bool) (nodes []string) {
	for _, v := range f.Network {
		if meets(v) {
			nodes = append(nodes, string(v.Node))
		}
	}
	return nodes
}

func timersTooShort(f Facts) string {
	return named("network: lan is set, but other nodes are 50 ms or more away", nodesWhere(f, topology.View.TimersTooShort))
}

func timersTooLong(f Facts) string {
	return named("network: wan is set, but all other nodes are nearby", nodesWhere(f, topology.View.TimersTooLong))
}

func mislabelled(f Facts) string {
	var labels []string
	for _, v := range f.Network {
		if label := v.Mislabelled(f.Labels); label != "" {
			labels = append(labels, label)
		}
	}
	slices.Sort(labels)
	return named("nodes in different sites have the same datacenter label", slices.Compact(labels))
}

func relayed(f Facts) string {
	var links []string
	for _, v := range f.Network {
		for _, l := range v.Links {
			if l.Relayed() {
				links = append(links, fmt.Sprintf("%s to %s via %s", v.Node, l.To, l.Via))
			}
		}
	}
	return named("cut or impaired, and relayed by another node", links)
}

func impaired(f Facts) string {
	return named("new connections or full-size packets fail, with no relay, on the link to", f.Impaired) +
		when(len(f.Impaired) > 0, "%s", shortOfCPU(f))
}

func unresolved(f Facts) string {
	return named("the node uses the last known addresses of names that do not resolve", f.Unresolved)
}
