// Package topology describes the network between the nodes as one node measures it, and judges whether the settings fit it.
//
// It measures nothing: package cluster does, and cmd converts. Nodes judge their own View for alerts, and clients judge the views in a
// status, so both come to the same result.
package topology

import (
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// View is what one node knows of the network. The zero value is that of a node that reports nothing.
type View struct {
	Node        fsm.NodeID `cbor:"node"`
	Setting     string     `cbor:"setting"`      // the setting network: LAN, WAN, or empty if the node follows the round trips
	AcrossSites bool       `cbor:"across_sites"` // it uses the long timers now
	// Lease is the length of the serving lease. Wait is how long a restriction waits for a lost node, and LowWait the same for keys of
	// class low; 0 if there is no such key.
	Lease   time.Duration `cbor:"lease"`
	Wait    time.Duration `cbor:"wait"`
	LowWait time.Duration `cbor:"low_wait"`
	Links   []Link        `cbor:"links"` // to each other member
	// Fitness is the node's own, and that of each member that answers its probes.
	Fitness map[fsm.NodeID]Fitness `cbor:"fitness,omitempty"`
}

// Values of the setting network.
const LAN, WAN = "lan", "wan"

// Link is the connection to another node.
type Link struct {
	To        fsm.NodeID    `cbor:"to"`
	RoundTrip time.Duration `cbor:"round_trip"` // of the direct path, the lowest of recent samples; 0: not measured
	Steady    bool          `cbor:"steady"`     // there are enough samples to act on it
	Distant   bool          `cbor:"distant"`    // the round trip is one between sites
	Silent    bool          `cbor:"silent"`     // the node does not answer directly, or only small messages on open connections
	Via       fsm.NodeID    `cbor:"via"`        // the relay; empty: the link is direct
}

// Relayed reports whether the link is cut, and another node carries it.
func (l Link) Relayed() bool { return l.Via != "" }

// ShowsDistance reports whether the round trip says where the other node is. A few samples may only show a busy machine, and a
// link that is cut keeps an old value.
func (l Link) ShowsDistance() bool { return l.Steady && l.RoundTrip > 0 && !l.Silent && !l.Relayed() }

// BetweenSites reports whether the other node is known to be in another site.
func (l Link) BetweenSites() bool { return l.ShowsDistance() && l.Distant }

const (
	// lanLimit is the round trip from which elections with the timers of LAN may not finish.
	lanLimit = 50 * time.Millisecond
	// nearby is half of cluster.Distant. If every member is this close to one node, no two members are in different sites.
	nearby = 5 * time.Millisecond
)

// TimersTooShort reports whether the node is set to LAN although another node is too far away for that.
func (v View) TimersTooShort() bool {
	return v.Setting == LAN && slices.ContainsFunc(v.Links, func(l Link) bool { return l.ShowsDistance() && l.RoundTrip >= lanLimit })
}

// TimersTooLong reports whether the node is set to WAN although all other nodes are known to be nearby.
func (v View) TimersTooLong() bool {
	mayBeFar := func(l Link) bool { return !l.ShowsDistance() || l.RoundTrip > nearby }
	return v.Setting == WAN && len(v.Links) > 0 && !slices.ContainsFunc(v.Links, mayBeFar)
}

// Mislabelled returns the node's datacenter label if a node in another site has it too; otherwise it returns "". Different labels on
// nearby nodes are no mistake, because zones fail separately.
func (v View) Mislabelled(labels map[fsm.NodeID]string) string {
	own := labels[v.Node]
	if slices.ContainsFunc(v.Links, func(l Link) bool { return l.BetweenSites() && labels[l.To] == own }) {
		return own
	}
	return ""
}

// Longest returns the longest direct round trip that is measured.
func (v View) Longest() (longest time.Duration) {
	for _, l := range v.Links {
		longest = max(longest, l.RoundTrip)
	}
	return longest
}
